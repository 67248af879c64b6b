"""Keeps our protobuf messages in a private descriptor pool.

Other etcd clients define messages with the same names, and the default pool accepts each name only once. If
we shared it, the second package would fail to import.
"""

from __future__ import annotations

from typing import Any, Protocol

from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass

from pyetcd.proto.splice import field_bytes, field_varint


def _options_file() -> bytes:
    """Encode as much of `descriptor.proto` as etcd's options extend. Its module would cost a start 3 ms."""
    extension_range = field_bytes(5, field_varint(1, 1000) + field_varint(2, 1 << 29))
    kinds = (b"Message", b"Field", b"Enum", b"EnumValue")
    messages = [field_bytes(4, field_bytes(1, kind + b"Options") + extension_range) for kind in kinds]
    names = field_bytes(1, b"google/protobuf/descriptor.proto") + field_bytes(2, b"google.protobuf")
    return names + b"".join(messages)


POOL = DescriptorPool()
POOL.AddSerializedFile(_options_file())


class Described(Protocol):
    """A message or field as protobuf describes it."""

    @property
    def full_name(self) -> str: ...
    def GetOptions(self) -> Any: ...


def option(what: Described, extension: FieldDescriptor) -> str:
    """Return the value of a custom option. Protobuf returns options as a message of the default pool, which
    lacks our extensions, so they are parsed again. That imports a module, so members read `version_marks`."""
    owner = extension.containing_type
    assert owner is not None, "an extension extends something"
    options = GetMessageClass(owner).FromString(what.GetOptions().SerializeToString())
    text: str = options.Extensions[extension]  # type: ignore[index]
    return text
