"""Builds the values that a Kubernetes API server stores, field by field."""

import struct


def varint(n: int) -> bytes:
    n &= 2**64 - 1
    out = bytearray()
    while n > 0x7F:
        out.append(n & 0x7F | 0x80)
        n >>= 7
    return bytes([*out, n])


def message(*fields: tuple[int, int | str | bytes | float]) -> bytes:
    """Fields in order: integers as varints, floats as doubles, the rest by length."""
    out = b""
    for number, value in fields:
        if isinstance(value, float):
            out += varint(number << 3 | 1) + struct.pack("<d", value)
        elif isinstance(value, int):
            out += varint(number << 3) + varint(value)
        else:
            data = value.encode() if isinstance(value, str) else value
            out += varint(number << 3 | 2) + varint(len(data)) + data
    return out


def enveloped(api_version: str, kind: str, *fields: tuple[int, int | str | bytes]) -> bytes:
    """As an API server writes it: the last two are always there, though empty."""
    type_meta = message((1, api_version), (2, kind))
    return b"k8s\0" + message((1, type_meta), (2, message(*fields)), (3, ""), (4, ""))


def entry(key: str, value: str | bytes) -> bytes:
    return message((1, key), (2, value))


METADATA = message(
    (1, "web"),
    (2, ""),  # zeros are written, too
    (3, "default"),
    (4, ""),
    (5, "3f0c8a52"),
    (6, ""),
    (7, 0),
    (8, message((1, 1700000000), (2, 0))),
    (11, entry("app", "web")),
    (11, entry("tier", "")),
    (17, message((1, "kubectl"), (4, message((1, 1700000001))), (7, message((1, '{"f:data":{}}'))))),
)
