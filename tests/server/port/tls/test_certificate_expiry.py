"""Which certificate of a file counts, and how often the log warns of it."""

from __future__ import annotations

import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from pyetcd.base.metrics import Registry
from pyetcd.config.server_config import ServerConfig, TlsConfig
from pyetcd.server.port.tls import expiry
from pyetcd.server.port.tls.expiry import DAY_SECONDS, NAMES_MAX, Expiry
from tests.support.certificates import Authority
from tests.support.metrics import exposed

Warnings = list[tuple[str, dict[str, object]]]


@pytest.fixture
def warned(monkeypatch: pytest.MonkeyPatch) -> Warnings:
    lines: Warnings = []
    monkeypatch.setattr(expiry, "_log", SimpleNamespace(warn=lambda *line: lines.append(line)))
    return lines


def test_the_log_warns_once_a_day_from_thirty_days_before_and_after_the_end(warned: Warnings) -> None:
    end = 2_000_000_000
    clients = [(f"client-{number}", end + number) for number in range(25)]
    hours = []
    now = 0
    watched = Expiry(ServerConfig(), {}, {"clients": lambda: clients}, lambda: now)
    for hour in range(-40 * 24, 2 * 24):
        now, before = end + 3600 * hour, len(warned)
        watched.warn()
        hours += [hour] * (len(warned) - before)
    assert hours == list(range(-30 * 24, 2 * 24, 24))
    assert {message for message, _ in warned[:-1]} == {"a certificate expires soon"}
    message, fields = warned[-1]
    assert (message, fields["not-after"], fields["count"]) == (
        "a certificate has expired",
        "2033-05-18T03:33:20Z",
        25,
    )
    assert fields["names"] == [name for name, _ in clients[:NAMES_MAX]]


def test_a_chain_ends_with_its_first_link_but_a_renewed_authority_does_not(
    tmp_path: Path, warned: Warnings
) -> None:
    old, renewed, other = (
        Authority(tmp_path / str(days), name, days=days) for name, days in (("a", 2), ("a", 90), ("b", 50))
    )
    leaf, _ = old.issue("leaf", days=(-1, 70))
    unreadable = b"-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    bundle = renewed.ca.read_bytes() + unreadable + old.ca.read_bytes() + other.ca.read_bytes()
    side = TlsConfig(cert_file="chain", trusted_ca_file="bundle")
    in_use = {
        (side, "chain"): leaf.read_bytes() + old.ca.read_bytes(),
        (side, "bundle"): bundle.decode().encode("utf-16"),
    }
    registry = Registry()
    Expiry(ServerConfig(peer_tls=side), in_use, {"peers": list}, time.time).export(registry)
    lines = exposed(registry).decode().splitlines()
    series = [line.split() for line in lines if line.startswith("pyetcd_certificate_expiry")]
    assert {name.split('"')[1]: round((float(end) - time.time()) / DAY_SECONDS) for name, end in series} == {
        "peer-cert-file": 2,
        "peer-trusted-ca-file": 50,
    }
    assert [message for message, _ in warned] == ["failed to read when a certificate expires"]


def test_a_short_lived_certificate_is_logged_in_its_last_quarter(tmp_path: Path, warned: Warnings) -> None:
    leaf, _ = Authority(tmp_path).issue("leaf", days=(0, 1))
    side, registry, now = TlsConfig(cert_file="leaf"), Registry(), time.time() + 17 * 3600
    watched = Expiry(ServerConfig(client_tls=side), {(side, "leaf"): leaf.read_bytes()}, {}, lambda: now)
    watched.export(registry)
    assert b'pyetcd_certificate_lifetime_seconds{of="cert-file"} 86400' in exposed(registry)
    watched.warn()
    assert not warned
    now += 2 * 3600
    watched.warn()
    assert len(warned) == 1
