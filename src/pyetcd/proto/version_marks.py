"""The etcd version that introduced each message and field, as far as the `.proto` files mark it."""

from collections.abc import Iterator

from pyetcd.proto import membership_pb2, raft_internal_pb2, rpc_pb2
from pyetcd.proto.pool import option
from pyetcd.proto.version_pb2 import etcd_version_field, etcd_version_msg


def _marks() -> Iterator[tuple[str, str]]:
    for module in (membership_pb2, raft_internal_pb2, rpc_pb2):
        for message in module.DESCRIPTOR.message_types_by_name.values():
            yield message.full_name, option(message, etcd_version_msg)
            for field in message.fields:
                yield field.full_name, option(field, etcd_version_field)


VERSIONS = {name: version for name, version in _marks() if version}
