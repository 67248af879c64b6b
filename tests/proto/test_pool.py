"""The custom options in our `.proto` files, which record the version that introduced a feature."""

from pyetcd.proto.pool import option
from pyetcd.proto.rpc_pb2 import RangeRequest, WatchProgressRequest
from pyetcd.proto.version_pb2 import etcd_version_field, etcd_version_msg


def test_version_options_are_read_where_they_are_set() -> None:
    fields = RangeRequest.DESCRIPTOR.fields_by_name
    assert option(fields["min_mod_revision"], etcd_version_field) == "3.1"
    assert option(fields["key"], etcd_version_field) == ""
    assert option(WatchProgressRequest.DESCRIPTOR, etcd_version_msg) == "3.4"
