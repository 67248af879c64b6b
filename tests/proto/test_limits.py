"""The keys and values of stored limits."""

import pytest

from pyetcd.proto.limits import Kind, Limit, LimitError, decode

QUOTA = b".pyetcd/limits/live-bytes//a/"


@pytest.mark.parametrize(
    ("limit", "key", "value"),
    [
        (Limit(Kind.LIVE_BYTES, b"/a/", 5), QUOTA, b'{"max": 5}'),
        (
            Limit(Kind.WRITE_RATE, b"\xff", 1, count_only=True),
            b".pyetcd/limits/written-bytes-per-second/\xff",
            b'{"max": 1, "count_only": true}',
        ),
        (Limit(Kind.REQUEST_RATE, b"a/b", 7), b".pyetcd/limits/requests-per-second/a/b", b'{"max": 7}'),
    ],
)
def test_the_stored_form_stays_as_it_is(limit: Limit, key: bytes, value: bytes) -> None:
    assert (limit.key, limit.value) == (key, value)
    assert decode(key, value) == limit


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_value_may_come_from_any_editor(encoding: str) -> None:
    value = '{\r\n  "count_only": false,\r\n  "max": 5\r\n}\r\n'.encode(encoding)
    assert decode(QUOTA, value) == Limit(Kind.LIVE_BYTES, b"/a/", 5)


@pytest.mark.parametrize(
    ("key", "value", "cause"),
    [
        (b".pyetcd/limits/bytes//a/", b'{"max": 5}', "one of live-bytes/"),
        (b"live-bytes//a/", b'{"max": 5}', "one of live-bytes/"),
        (b".pyetcd/limits/live-bytes/", b'{"max": 5}', "no prefix"),
        (b".pyetcd/limits/requests-per-second", b'{"max": 5}', "no user"),
        (b".pyetcd/limits/requests-per-second/\xff", b'{"max": 5}', "not UTF-8"),
        *((QUOTA, value, "not a JSON object") for value in (b"", b"5", b'[["max", 5]]', b"\xff", b"[" * 512)),
        (QUOTA, b"[" * 100_000, "longer than"),
        (QUOTA, b'{"max": 5, "max": 6}', "repeats"),
        (QUOTA, b'{"max": 5, "countOnly": true}', 'unknown field "countOnly"'),
        (QUOTA, b'{"max": 5, "count_only": 1}', "true or false"),
        (QUOTA, b"{}", "whole number"),
        *(
            (QUOTA, b'{"max": %b}' % number, "whole number")
            for number in (b"0", b"-1", b"1.5", b"NaN", b"true", b'"5MB"', b"9223372036854775808")
        ),
    ],
    ids=lambda given: repr(given)[:40],
)
def test_what_is_no_limit_is_refused_with_its_cause(key: bytes, value: bytes, cause: str) -> None:
    with pytest.raises(LimitError, match=cause):
        decode(key, value)
