"""The custom options in our `.proto` files, which record the version that introduced a feature."""

from pyetcd.proto import membership_pb2, raft_internal_pb2, rpc_pb2
from pyetcd.proto.pool import option
from pyetcd.proto.rpc_pb2 import RangeRequest, WatchProgressRequest
from pyetcd.proto.version_marks import VERSIONS
from pyetcd.proto.version_pb2 import etcd_version_field, etcd_version_msg


def test_they_are_read_where_there_are_any() -> None:
    fields = RangeRequest.DESCRIPTOR.fields_by_name
    assert option(fields["min_mod_revision"], etcd_version_field) == "3.1"
    assert option(fields["key"], etcd_version_field) == ""
    assert option(WatchProgressRequest.DESCRIPTOR, etcd_version_msg) == "3.4"


def test_the_table_has_what_the_options_say() -> None:
    files = (module.DESCRIPTOR for module in (membership_pb2, raft_internal_pb2, rpc_pb2))
    for message in (each for file in files for each in file.message_types_by_name.values()):
        assert VERSIONS.get(message.full_name, "") == option(message, etcd_version_msg)
        for field in message.fields:
            assert VERSIONS.get(field.full_name, "") == option(field, etcd_version_field)
