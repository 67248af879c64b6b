"""The package can share a process with other etcd clients whose generated messages have the same names."""

from __future__ import annotations

import subprocess
import sys

import pytest

THEIRS = """
from google.protobuf import descriptor_pb2
from google.protobuf.descriptor_pool import Default

file = descriptor_pb2.FileDescriptorProto(name="kv.proto", package="mvccpb", syntax="proto3")
file.message_type.add(name="KeyValue").field.add(name="key", number=1, type=12, label=1)
Default().Add(file)
"""
OURS = """
from pyetcd.proto.rpc_pb2 import PutRequest
from pyetcd.proto.kv_pb2 import KeyValue
import pyetcd.embed

assert KeyValue(key=b"a", version=3).SerializeToString() == b"\\x0a\\x01a\\x20\\x03"
"""


@pytest.mark.parametrize("program", [THEIRS + OURS, OURS + THEIRS], ids=["they come first", "we come first"])
def test_pyetcd_and_other_etcd_clients_import_in_either_order(program: str) -> None:
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert ran.returncode == 0, ran.stderr
