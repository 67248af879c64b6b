"""Writes certificates and revocation lists as DER, so that any field may be odd or malformed."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from random import Random
from typing import Any

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.support.certificates import element, elements

NULL, TRUE, FALSE = b"\5\0", b"\1\1\xff", b"\1\1\0"
UTF8, NUMERIC, PRINTABLE, T61, IA5, VISIBLE, UNIVERSAL, BMP = 0x0C, 0x12, 0x13, 0x14, 0x16, 0x1A, 0x1C, 0x1E


def sequence(*parts: bytes, tag: int = 0x30) -> bytes:
    return element(tag, b"".join(parts))


def integer(number: int) -> bytes:
    return element(2, number.to_bytes(max(number, ~number).bit_length() // 8 + 1, signed=True))


def bits(content: bytes) -> bytes:
    return element(3, b"\0" + content)


def oid(dotted: str) -> bytes:
    first, second, *rest = map(int, dotted.split("."))
    content = bytearray()
    for number in (first * 40 + second, *rest):
        shifts = range(max(number.bit_length() - 1, 0) // 7 * 7, -1, -7)
        content.extend(number >> shift & 0x7F | (0x80 if shift else 0) for shift in shifts)
    return element(6, bytes(content))


def time(text: str, tag: int = 0x17) -> bytes:
    return element(tag, text.encode())


def attribute(value: bytes, tag: int = UTF8, kind: str = "2.5.4.3") -> bytes:
    return sequence(oid(kind), element(tag, value))


def name(*sets: bytes) -> bytes:
    return sequence(*(element(0x31, attributes) for attributes in sets))


def general_name(text: str) -> bytes:
    """`dns:`, `email:`, `uri:`, `ip:` or `net:`, and the value. A network may have bits beyond its prefix."""
    kind, _, value = text.partition(":")
    if kind == "ip":
        return element(0x87, ipaddress.ip_address(value).packed)
    if kind == "net":
        network = ipaddress.ip_interface(value)
        return element(0x87, network.packed + network.netmask.packed)
    return element({"email": 0x81, "dns": 0x82, "uri": 0x86}[kind], value.encode())


def extension(kind: int | str, value: bytes, critical: bytes = b"") -> bytes:
    """A number names one of the standard extensions."""
    return sequence(oid(kind if isinstance(kind, str) else f"2.5.29.{kind}"), critical, element(4, value))


def alternative_names(*names: str) -> bytes:
    return extension(17, sequence(*map(general_name, names)))


def name_constraints(permitted: Sequence[str] = (), excluded: Sequence[str] = ()) -> bytes:
    lists = (
        sequence(*(sequence(general_name(each)) for each in names), tag=tag)
        for tag, names in ((0xA0, permitted), (0xA1, excluded))
        if names
    )
    return extension(30, sequence(*lists), TRUE)


def public_key_info(key: Any) -> bytes:
    form = serialization.PublicFormat.SubjectPublicKeyInfo
    return bytes(key.public_key().public_bytes(serialization.Encoding.DER, form))


@dataclass(frozen=True)
class Signer:
    """A key, and the way in which it signs: the algorithm's encoding, and the arguments of `key.sign`."""

    key: Any
    algorithm: bytes = sequence(oid("1.2.840.10045.4.3.2"))
    how: tuple[Any, ...] = field(default_factory=lambda: (ec.ECDSA(hashes.SHA256()),))

    def signed(self, content: bytes) -> bytes:
        return sequence(content, self.algorithm, bits(self.key.sign(content, *self.how)))


EARLY, LATE = time("200101000000Z"), time("20991231235959Z", 0x18)


@dataclass(frozen=True)
class Draft:
    """A certificate's fields, each as DER."""

    subject: bytes
    signer: Signer
    extensions: Sequence[bytes] = ()
    version: bytes = element(0xA0, integer(2))
    serial: bytes = integer(1)
    begin: bytes = EARLY
    end: bytes = LATE
    key_info: bytes = b""  # instead of the signer's
    unique_ids: bytes = b""
    spoil: Callable[[bytes], bytes] = bytes  # changes the content before it is signed

    def issued(self, by: Draft) -> bytes:
        content = sequence(
            self.version,
            self.serial,
            by.signer.algorithm,
            by.subject,
            sequence(self.begin, self.end),
            self.subject,
            self.key_info or public_key_info(self.signer.key),
            self.unique_ids,
            element(0xA3, sequence(*self.extensions)) if self.extensions else b"",
        )
        return by.signer.signed(self.spoil(content))


def revocation_list(
    by: Draft,
    *serials: int,
    version: bytes = integer(1),
    times: bytes = EARLY + LATE,
    of_entries: Sequence[bytes] = (),
    extensions: Sequence[bytes] = (),
    spoil: Callable[[bytes], bytes] = bytes,
) -> bytes:
    entries = [
        sequence(integer(each), EARLY, sequence(*of_entries) if of_entries else b"") for each in serials
    ]
    content = sequence(
        version,
        by.signer.algorithm,
        by.subject,
        times,
        sequence(*entries) if entries else b"",
        element(0xA0, sequence(*extensions)) if extensions else b"",
    )
    return by.signer.signed(spoil(content))


def damaged(der: bytes, chance: Random) -> bytes:
    """Change one element at any depth, and keep the lengths around it right."""
    return chance.choice(_changes(der, chance))


def _changes(der: bytes, chance: Random) -> list[bytes]:
    """One changed copy for each element in `der`."""
    parts = elements(der)
    encoded = [element(*part) for part in parts]
    found = []
    for place, (tag, content) in enumerate(parts):
        changes = [_changed(tag, content, chance)]
        if tag & 0x20 or tag == 4:  # an extension's value is DER within an OCTET STRING
            changes += (
                [element(tag, inner) for inner in _changes(content, chance)] if _is_der(content) else []
            )
        found += [b"".join([*encoded[:place], change, *encoded[place + 1 :]]) for change in changes]
    return found


def _is_der(content: bytes) -> bool:
    try:
        return b"".join(element(*part) for part in elements(content)) == content
    except IndexError:
        return False


def _changed(tag: int, content: bytes, chance: Random) -> bytes:
    at = chance.randrange(len(content) + 1)
    byte = bytes([chance.choice(b'\0\1\x7f\x80\xff.:/@%*"\\[] 0a')])
    whole = element(tag, content)
    return chance.choice(
        [
            b"",
            whole * 2,
            whole + NULL,
            element(tag, b""),
            element(tag, content[:at]),
            element(tag, content[:at] + byte + content[at:]),
            element(tag, content[:at] + byte + content[at + 1 :]),
            element(tag ^ 1 << chance.randrange(8), content),
            bytes([tag | 0x1F, 0x21]) + whole[1:],  # a tag of two bytes
            bytes([tag, 0x83]) + len(content).to_bytes(3) + content,  # a padded length
        ]
    )
