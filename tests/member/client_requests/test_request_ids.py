"""Request IDs, and their encoding."""

import pytest

from pyetcd.member.requests import RequestIds
from pyetcd.proto.splice import varint


@pytest.mark.parametrize(
    ("member_id", "unix_ms"),
    [(0, 0), (0x7FFF, 1_700_000_000_000), (2**64 - 1, 2**40 - 70), (1 << 16, 2**40 - 1)],
)
def test_encoded_ids_are_the_varints_of_the_plain_ones(member_id: int, unix_ms: int) -> None:
    plain, encoded = RequestIds(member_id, unix_ms), RequestIds(member_id, unix_ms)
    for number in range(40_000):
        if number % 1000:
            assert encoded.next_varint() == varint(plain.next())
        else:
            assert encoded.next() == plain.next()
