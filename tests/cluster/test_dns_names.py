"""How resolv.conf decides which names are queried."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.cluster import dns

IN_A_POD = """# written by kubelet
search default.svc.cluster.local svc.cluster.local cluster.local
nameserver 10.96.0.10
options ndots:5
"""


@pytest.mark.parametrize(
    ("text", "name", "asked"),
    [
        (
            IN_A_POD,
            "_etcd-server._tcp.etcd.default.svc",
            [
                "_etcd-server._tcp.etcd.default.svc.default.svc.cluster.local",
                "_etcd-server._tcp.etcd.default.svc.svc.cluster.local",
                "_etcd-server._tcp.etcd.default.svc.cluster.local",
                "_etcd-server._tcp.etcd.default.svc",
            ],
        ),
        (IN_A_POD, "a.b.c.d.e.f", ["a.b.c.d.e.f", *(f"a.b.c.d.e.f.{end}" for end in IN_A_POD.split()[5:8])]),
        (IN_A_POD, "a.example.", ["a.example."]),
        ("search one\nsearch two\n", "a.b", ["a.b", "a.b.two"]),
        ("domain lan\n", "a", ["a.lan", "a"]),
        ("nameserver 10.0.0.1\n", "a", ["a"]),
        (None, "a", ["a"]),
    ],
)
def test_names_are_completed_as_the_system_says(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, text: str | None, name: str, asked: list[str]
) -> None:
    path = tmp_path / "resolv.conf"
    if text is not None:
        path.write_text(text)
    monkeypatch.setattr(dns, "RESOLV_CONF", str(path))
    assert dns.full_names(name) == asked
