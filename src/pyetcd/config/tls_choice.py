"""Maps Go's names for TLS versions and cipher suites to numbers.

As in etcd (client/pkg/tlsutil), every name known to Go 1.26 is accepted. The choice affects only TLS 1.2: as
in Go, TLS 1.3 suites are not configurable. Suites that the TLS library lacks (CBC, RC4, 3DES, RSA key
exchange) get a warning and are never used. If only such suites are chosen, the member refuses to start.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyetcd.base import logs

VERSIONS: Final = {"": 0, "TLS1.2": 12, "TLS1.3": 13}
LOWEST: Final = 12
HIGHEST: Final = 13

_OFFERED: Final = {
    "TLS_AES_128_GCM_SHA256": 0x1301,
    "TLS_AES_256_GCM_SHA384": 0x1302,
    "TLS_CHACHA20_POLY1305_SHA256": 0x1303,
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": 0xC02B,
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": 0xC02C,
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": 0xC02F,
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": 0xC030,
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": 0xCCA8,
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": 0xCCA9,
    # etcd's own older names
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": 0xCCA8,
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": 0xCCA9,
}
_NOT_OFFERED: Final = frozenset(
    {
        "TLS_RSA_WITH_RC4_128_SHA",
        "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
        "TLS_RSA_WITH_AES_128_CBC_SHA",
        "TLS_RSA_WITH_AES_256_CBC_SHA",
        "TLS_RSA_WITH_AES_128_CBC_SHA256",
        "TLS_RSA_WITH_AES_128_GCM_SHA256",
        "TLS_RSA_WITH_AES_256_GCM_SHA384",
        "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
        "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
        "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
        "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
        "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
        "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
        "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    }
)


class UnknownSuite(Exception):
    """A name Go does not know; the text is etcd's."""


def suite_numbers(names: Sequence[str]) -> list[int]:
    """Return the numbers of the supported suites among `names`. Raises UnknownSuite."""
    for name in names:
        if name not in _OFFERED and name not in _NOT_OFFERED:
            raise UnknownSuite(f"unexpected TLS cipher suite {logs.quote(name)}")
    return [_OFFERED[name] for name in names if name in _OFFERED]


def suites_not_offered(names: Sequence[str]) -> list[str]:
    """Return the names that Go knows but the TLS library does not support."""
    return [name for name in names if name in _NOT_OFFERED]


def version_numbers(lowest: str, highest: str) -> tuple[int, int]:
    """Return the lowest and highest version as numbers. An empty name means the default."""
    return VERSIONS[lowest] or LOWEST, VERSIONS[highest] or HIGHEST
