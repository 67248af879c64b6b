"""Keeps our protobuf messages in a private descriptor pool.

Other etcd clients define messages with the same names, and the default pool accepts each name only once. If
we shared it, the second package would fail to import.
"""

from __future__ import annotations

from typing import Any, Protocol

from google.protobuf import descriptor_pb2
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

POOL = DescriptorPool()
POOL.AddSerializedFile(descriptor_pb2.DESCRIPTOR.serialized_pb)  # etcd's custom options extend these


class Described(Protocol):
    """A message or field as protobuf describes it."""

    @property
    def full_name(self) -> str: ...
    def GetOptions(self) -> Any: ...


def option(what: Described, extension: FieldDescriptor) -> str:
    """Return the value of a custom option. Protobuf returns options as a message of the default pool, which
    lacks our extensions, so they are parsed again."""
    owner = extension.containing_type
    assert owner is not None, "an extension extends something"
    options = GetMessageClass(owner).FromString(what.GetOptions().SerializeToString())
    text: str = options.Extensions[extension]  # type: ignore[index]
    return text
