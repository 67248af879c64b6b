"""Objects in the frames of KEP-6264, which are built here from its description."""

import zlib

import pytest

from pyetcd import explore
from pyetcd._native import crc32c
from pyetcd.proto.decoding.kubernetes import NoObject, decode
from pyetcd.tools.ui.values import preview
from tests.tools.ui.ui_harness import CONFIG_MAP, pod

CUSTOM = b'{"apiVersion":"a/v1","kind":"A","spec":"%b"}' % (b"x" * 1000)


def deflated(plain: bytes, length: int | None = None) -> bytes:
    high, low = divmod(len(plain) if length is None else length, 128)
    varint = bytes([low | 128, high] if high else [low])
    return b"\0k8s\1" + varint + zlib.compress(plain, wbits=-15)


@pytest.mark.parametrize("plain", [CONFIG_MAP, CUSTOM], ids=["protobuf", "json"])
def test_a_frame_is_decoded_and_protected_as_its_content_is(plain: bytes) -> None:
    for value in deflated(plain), b"\0k8s\0" + plain:
        assert decode(value) == decode(plain)
        assert explore.is_kubernetes(b"key", value)
        assert explore.decode(value).form == "kubernetes"
        assert preview(value) == "compressed Kubernetes object"


@pytest.mark.parametrize("frame", [deflated(CUSTOM), b"\0k8s\0" + CUSTOM], ids=["deflated", "stored"])
def test_a_frame_with_a_checksum_is_decoded_only_if_that_is_right(frame: bytes) -> None:
    def with_checksum(checksum: int) -> bytes:
        return frame[:5] + checksum.to_bytes(4, "little") + frame[5:]

    assert decode(with_checksum(crc32c(frame))) == decode(CUSTOM)
    with pytest.raises(NoObject):
        decode(with_checksum(crc32c(frame) ^ 1))


def test_fields_are_compared_across_a_compression() -> None:
    [change] = explore.changed_fields(pod(b"old"), deflated(pod(b"new")))
    assert change.path.endswith("image")


@pytest.mark.parametrize(
    ("value", "cause"),
    [
        (b"\0k8s\2x", "unknown algorithm"),
        (b"\0k8s\1\x80\x80\x80\1", "no length below 2 MiB"),
        (b"\0k8s\1\5\xff", "damaged"),
        (deflated(CUSTOM, 0), "declared length"),
        (deflated(CUSTOM)[:-1], "declared length"),
        (deflated(CUSTOM) + b"x", "declared length"),
        (deflated(deflated(CUSTOM)), "not an object"),
    ],
)
def test_a_bad_frame_names_its_fault(value: bytes, cause: str) -> None:
    with pytest.raises(NoObject, match=cause):
        decode(value)
