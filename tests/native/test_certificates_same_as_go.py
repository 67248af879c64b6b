"""Compares verdict and user with Go's crypto/x509 and etcd's listeners, over real handshakes.

Our side consists of the listeners that a member opens for clients and for peers, and of etcdctl's channel.
CERTIFICATE_SEED and CERTIFICATE_DAMAGES choose other and more damaged certificates.
"""

from __future__ import annotations

import json
import os
import ssl
import subprocess
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from pyetcd._native import Channel, RpcError, Tls
from tests.go_programs import REPOSITORY, go_program
from tests.native import certificate_cases
from tests.native.certificate_cases import FAMILIES, NOT_DER, Case
from tests.native.wire_harness import CERTS, Harness, listen_tcp, pem, serving

SEED = int(os.environ.get("CERTIFICATE_SEED", "0"))
DAMAGES = int(os.environ.get("CERTIFICATE_DAMAGES", "150"))
PAGES = ("compatibility.md", "reference/exceptions.md")
COMPATIBILITY = "".join((REPOSITORY / "docs" / page).read_text() for page in PAGES)
NOT_FOUND = 5


@dataclass(frozen=True)
class Verdict:
    accepted: bool
    user: str = ""
    why: str = ""


class Judges:
    """Asks both sides. The Go program presents the chain to both, since we would not load a malformed one."""

    def __init__(self, go: subprocess.Popen[str], server: Harness, directory: Path) -> None:
        self._go, self._server = go, server
        self._roots, self._list = directory / "roots.pem", directory / "revoked.crl"
        self._tls = Tls(pem("server.pem"), pem("server.key"))
        self._port = listen_tcp(server.server, 0, self._tls)

    def verdicts(self, case: Case) -> dict[str, tuple[Verdict, Verdict]]:
        """By place: Go's verdict and ours."""
        self._roots.write_text("".join(map(ssl.DER_cert_to_PEM_cert, case.roots)))
        self._list.write_bytes(case.revocations or b"")
        crl_file = None if case.revocations is None else str(self._list)
        key = case.key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())
        told = self._ask(
            Chain=[b64encode(each).decode() for each in case.chain],
            Key=b64encode(key).decode(),
            Host=case.host,
            Cert=str(CERTS / "server.pem"),
            CertKey=str(CERTS / "server.key"),
            Roots=str(self._roots),
            CRL=crl_file,
            AllowedCNs=case.allowed_cns,
            AllowedHostnames=case.allowed_hostnames,
        )
        ours = {
            "client port": self._listen(case, crl_file, check_address=False),
            "peer port": self._listen(case, crl_file, check_address=told["checks address"]),
            "etcdctl": self._dial(case, told["shown at"]),
        }
        return {place: (Verdict(**told[place]), verdict) for place, verdict in ours.items()}

    def _ask(self, **request: object) -> Any:
        assert self._go.stdin is not None
        assert self._go.stdout is not None
        print(json.dumps(request), file=self._go.stdin, flush=True)
        return json.loads(self._go.stdout.readline())

    def _listen(self, case: Case, crl_file: str | None, *, check_address: bool) -> Verdict:
        try:
            tls = Tls(
                pem("server.pem"),
                pem("server.key"),
                self._roots.read_bytes(),
                crl_file=crl_file,
                allowed_cns=case.allowed_cns,
                allowed_hostnames=case.allowed_hostnames,
                check_address=check_address,
            )
        except ValueError as error:
            return Verdict(False, why=str(error))
        self._tls.replace(tls)
        is_answered = self._ask(Port=self._port)
        (event,) = self._server.wait("HTTP" if is_answered else "REJECTED")
        self._server.seen.clear()
        if not is_answered:
            assert isinstance(event.payload, bytes)
            return Verdict(False, why=event.payload.decode())
        assert event.meta is not None
        (user,) = event.meta.certificate_names or [""]
        return Verdict(True, user)

    def _dial(self, case: Case, address: str) -> Verdict:
        try:
            channel = Channel(address, tls=True, ca=self._roots.read_bytes(), server_name=case.host)
        except ValueError as error:
            return Verdict(False, why=str(error))
        with closing(channel), pytest.raises(RpcError) as ended:
            channel.unary("/test.Echo/Say", b"")
        return Verdict(ended.value.code == NOT_FOUND, why=str(ended.value))


@pytest.fixture
def judges(tmp_path: Path) -> Iterator[Judges]:
    pipe = subprocess.PIPE
    with (
        subprocess.Popen([go_program("gox509")], stdin=pipe, stdout=pipe, text=True) as go,
        serving() as server,
    ):
        yield Judges(go, server, tmp_path)


def disagreements(
    judges: Judges, cases: Iterator[Case], may_refuse: Callable[[Case, Verdict], bool]
) -> list[str]:
    found = []
    seen = set()
    for case in cases:
        verdicts = judges.verdicts(case)
        differing = {
            place: (go, ours)
            for place, (go, ours) in verdicts.items()
            if (go.accepted, go.user) != (ours.accepted, ours.user)
        }
        for place, (go, ours) in differing.items():
            if ours.accepted or not may_refuse(case, ours):
                found.append(f"{case.title}, {place}: Go has {go}, and we have {ours}")
        if case.difference and not differing:
            found.append(f"{case.title}: there is no difference")
        seen |= {(place, go.accepted) for place, (go, _) in verdicts.items()}
    assert seen >= {("client port", True), ("client port", False), ("peer port", True), ("etcdctl", True)}
    return found


@pytest.mark.parametrize("family", FAMILIES)
def test_verdict_and_user_are_those_of_go_except_for_documented_refusals(
    judges: Judges, family: Callable[[], Iterator[Case]]
) -> None:
    def is_documented(case: Case, _: Verdict) -> bool:
        return bool(case.difference) and case.difference in COMPATIBILITY

    found = disagreements(judges, family(), is_documented)
    assert not found, "\n".join(found)


def test_no_damage_passes_that_go_refuses_and_we_alone_refuse_only_what_is_malformed(judges: Judges) -> None:
    def is_documented(_: Case, ours: Verdict) -> bool:
        return "x509: malformed c" in ours.why and NOT_DER in COMPATIBILITY

    found = disagreements(judges, certificate_cases.damaged(SEED, DAMAGES), is_documented)
    assert not found, "\n".join(found)
