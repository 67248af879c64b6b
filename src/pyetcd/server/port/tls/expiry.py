"""Announces when certificates expire: in a metric, and in the log once a day from `WARNING_SECONDS` before.
A short-lived certificate in a file is logged only in the last quarter of its lifetime.

The label `of` is the flag that names a file, or `clients` or `peers` for the other end of open connections.
A file counts as it was last loaded, so a renewal that failed to load silences nothing. A connection counts
with the certificate that it was opened with.

Only a member with TLS imports this module, because `cryptography` takes a tenth of the start-up time.
"""

from __future__ import annotations

import asyncio
import math
import re
import warnings
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime
from functools import lru_cache
from typing import Final, NamedTuple

from cryptography import x509

from pyetcd._native import _authority_certificates, plain_pem
from pyetcd.base import logs
from pyetcd.base.metrics import Registry
from pyetcd.config.server_config import ServerConfig, TlsConfig

DAY_SECONDS: Final = 86400
WARNING_SECONDS: Final = 30 * DAY_SECONDS
POLL_SECONDS: Final = 5.0  # a connection that is shorter may go unnoticed
NAMES_MAX: Final = 10  # in one line of the log

_BLOCK: Final = re.compile(rb"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL)
_RENEW_FILE: Final = "Put a renewed certificate at this path. The member loads it without a restart."
_RENEW_OTHERS: Final = "Renew them where they are used. A connection keeps its old one until it is closed."

_log = logs.get("embed")

Ends = list[tuple[str, int]]  # the names of certificates, each with its end in Unix seconds


class _Validity(NamedTuple):
    end: int
    name: str
    lifetime_seconds: float = math.inf  # the wire does not tell it for a connection

    def is_ending(self, now: float) -> bool:
        return self.end - now <= min(WARNING_SECONDS, self.lifetime_seconds / 4)


class _Source(NamedTuple):
    of: str
    path: str  # empty for connections
    ends: list[_Validity]


class Expiry:
    """`in_use` is that of `Certificates`. `connected` has the `certificates` of each wire, by its label."""

    def __init__(
        self,
        config: ServerConfig,
        in_use: Mapping[tuple[TlsConfig, str], bytes],
        connected: Mapping[str, Callable[[], Ends]],
        unix: Callable[[], float],
    ) -> None:
        self._sides = {"": config.client_tls, "peer-": config.peer_tls}
        self._in_use = in_use
        self._connected = connected
        self._unix = unix
        self._warned: dict[str, float] = {}  # when, by label
        self._timer: asyncio.TimerHandle | None = None

    def export(self, registry: Registry) -> None:
        registry.rows(
            "pyetcd_certificate_expiry_timestamp_seconds", "gauge", "Unix time of the earliest end.", ("of",)
        ).rows = lambda: [((of,), min(ends).end) for of, _, ends in self._sources() if ends]
        registry.rows(
            "pyetcd_certificate_lifetime_seconds", "gauge", "Lifetime of the one that ends first.", ("of",)
        ).rows = lambda: [((of,), min(ends).lifetime_seconds) for of, _, ends in self._files() if ends]

    def start(self, loop: asyncio.AbstractEventLoop) -> None:
        """Call `warn` now, and again and again until `stop`."""
        self._timer = loop.call_later(POLL_SECONDS, self.start, loop)
        self.warn()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def warn(self) -> None:
        """Log one line for each label that has a certificate near its end, unless it had one within a day."""
        now = self._unix()
        for of, path, ends in self._sources():
            near = sorted(each for each in ends if each.is_ending(now))
            if not near or abs(now - self._warned.get(of, 0)) < DAY_SECONDS:
                continue
            self._warned[of] = now
            first = near[0].end
            fields = {
                "of": of,
                **({"path": path} if path else {"count": len(near)}),
                "names": [each.name for each in near[:NAMES_MAX]],
                "not-after": f"{datetime.fromtimestamp(first, UTC):%Y-%m-%dT%H:%M:%SZ}",
                "remedy": _RENEW_FILE if path else _RENEW_OTHERS,
            }
            _log.warn("a certificate expires soon" if first >= now else "a certificate has expired", fields)

    def _sources(self) -> Iterator[_Source]:
        yield from self._files()
        for of, certificates in self._connected.items():
            yield _Source(of, "", [_Validity(end, name) for name, end in certificates()])

    def _files(self) -> Iterator[_Source]:
        for prefix, side in self._sides.items():
            for flag, path, read in (
                ("cert-file", side.cert_file, _ends_in),
                ("client-cert-file", side.client_cert_file, _ends_in),
                ("trusted-ca-file", side.trusted_ca_file, _ends_of_authorities),
            ):
                if pem := self._in_use.get((side, path)):
                    yield _Source(prefix + flag, path, read(pem))


@lru_cache(maxsize=16)
def _ends_of_authorities(pem: bytes) -> list[_Validity]:
    """A bundle may hold an old authority beside its renewal, and then only the later one counts."""
    ends = _read_ends(_authority_certificates(pem), x509.load_der_x509_certificate)
    return list({each.name: each for each in sorted(ends)}.values())


@lru_cache(maxsize=16)
def _ends_in(pem: bytes) -> list[_Validity]:
    return _read_ends(_BLOCK.findall(plain_pem(pem)), x509.load_pem_x509_certificate)


def _read_ends(blocks: list[bytes], parse: Callable[[bytes], x509.Certificate]) -> list[_Validity]:
    ends = []
    # The wire accepts what Go does. This library is stricter, and would print its doubts into the log.
    with warnings.catch_warnings(action="ignore"):
        for block in blocks:
            try:
                each = parse(block)
                start, end = each.not_valid_before_utc.timestamp(), each.not_valid_after_utc.timestamp()
                ends.append(_Validity(int(end), each.subject.rfc4514_string(), end - start))
            except (ValueError, TypeError, x509.InvalidVersion) as error:
                _log.warn("failed to read when a certificate expires", {"error": str(error)})
    return ends
