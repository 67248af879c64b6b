"""A running member reloads certificates, CAs and revocation lists. New connections use the new ones. Existing
connections are unaffected unless their certificate was revoked, or its CA removed."""

from __future__ import annotations

import ssl
import threading
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import grpc
import pytest

from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse
from pyetcd.server.port.tls.certificates import PERIOD_SECONDS
from tests.interop.tls_servers import TlsServer, ask, connected, context, is_closed, knock
from tests.support.certificates import Authority, Form, issue
from tests.support.waiting import until


class Load:
    """Puts one after the other on one connection each, and plain requests on another, until `stop`."""

    def __init__(self, server: TlsServer, authority: Authority, name: str) -> None:
        files = (authority.ca, authority.directory / f"{name}.key", authority.directory / f"{name}.pem")
        self._credentials = grpc.ssl_channel_credentials(*(file.read_bytes() for file in files))
        self._target = f"localhost:{server.port}"
        self._kept = connected(server.port, context(authority, name))
        self._over = threading.Event()
        self.done = [0, 0]
        self.failed: list[str] = []
        self._threads = [threading.Thread(target=work) for work in (self._put, self._ask)]
        for thread in self._threads:
            thread.start()

    def _put(self) -> None:
        with grpc.secure_channel(self._target, self._credentials) as channel:
            put = channel.unary_unary(
                "/etcdserverpb.KV/Put",
                request_serializer=PutRequest.SerializeToString,
                response_deserializer=PutResponse.FromString,
            )
            while not self._over.is_set():
                try:
                    put(PutRequest(key=b"k", value=b"v"), timeout=5)
                    self.done[0] += 1
                except grpc.RpcError as error:
                    self.failed.append(str(error))

    def _ask(self) -> None:
        with closing(self._kept):
            while not self._over.is_set():
                try:
                    assert ask(self._kept).startswith(b"HTTP/1.1 200")
                    self.done[1] += 1
                except (OSError, AssertionError) as error:
                    self.failed.append(repr(error))
                    return

    @property
    def has_ended(self) -> bool:
        """The kept connection is closed."""
        return not self._threads[1].is_alive()

    def stop(self) -> None:
        self._over.set()
        for thread in self._threads:
            thread.join()


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    made = Authority(tmp_path / "authority")
    made.issue("server", ["127.0.0.1", "localhost"])
    made.issue("worker")
    made.issue("leaver")
    return made


@pytest.fixture
def server(authority: Authority, tmp_path: Path) -> Iterator[TlsServer]:
    made = TlsServer(
        None,
        tmp_path / "member",
        cert_file=authority.directory / "server.pem",
        key_file=authority.directory / "server.key",
        trusted_ca_file=authority.ca,
        client_crl_file=authority.crl,
    )
    yield made
    made.close()


def serial(server: TlsServer, authority: Authority) -> str:
    with closing(connected(server.port, context(authority, "worker"))) as secured:
        told = secured.getpeercert()
        assert told is not None
        return str(told["serialNumber"])


def test_under_load_certificates_rotate_and_revoked_clients_are_refused_within_a_second(
    server: TlsServer, authority: Authority
) -> None:
    load = Load(server, authority, "worker")
    try:
        until(lambda: min(load.done) > 10)
        for _ in range(3):
            old = serial(server, authority)
            authority.issue("server", ["127.0.0.1", "localhost"])
            until(lambda old=old: serial(server, authority) != old)
        assert knock(server.port, context(authority, "leaver"))
        authority.revoke("leaver")
        until(lambda: not knock(server.port, context(authority, "leaver")))
        assert knock(server.port, context(authority, "worker"))
        before = list(load.done)
        until(lambda: all(now > then + 10 for now, then in zip(load.done, before, strict=True)))
    finally:
        load.stop()
    assert load.failed == []


def test_revoked_clients_are_refused_within_a_second_on_the_connections_they_have(
    server: TlsServer, authority: Authority
) -> None:
    """Real etcd looks at the list for new connections alone."""
    staying, leaving = (Load(server, authority, name) for name in ("worker", "leaver"))
    with closing(connected(server.port, context(authority, "leaver"))) as idle:
        assert ask(idle).startswith(b"HTTP/1.1 200")
        try:
            until(lambda: min(*staying.done, *leaving.done) > 10)
            authority.crl.write_bytes(b"a list that is being written")
            until(lambda: not knock(server.port, context(authority, "worker")))
            assert [load.has_ended for load in (staying, leaving)] == [False, False]
            authority.revoke("leaver")
            until(lambda: leaving.has_ended)
            ended = leaving.done[0]
            before = list(staying.done)
            until(lambda: all(now > then + 10 for now, then in zip(staying.done, before, strict=True)))
            assert leaving.done[0] <= ended + 1
            assert is_closed(idle)
        finally:
            staying.stop()
            leaving.stop()
    assert staying.failed == []
    revoked = f"transport: certificate serial {authority.serial('leaver'):x} revoked"
    assert [line["error"] for line in server.rejected(4)].count(revoked) >= 3


def test_the_files_are_checked_several_times_a_second() -> None:
    """The tests above wait for the change. This period is what brings it within a second."""
    assert PERIOD_SECONDS < 0.5


def test_a_new_authority_is_trusted_and_the_old_one_no_more(
    server: TlsServer, authority: Authority, tmp_path: Path
) -> None:
    new = Authority(tmp_path / "new", "new")
    new.issue("newcomer")
    mixed = context(authority, "worker")
    mixed.load_cert_chain(new.directory / "newcomer.pem", new.directory / "newcomer.key")
    assert not knock(server.port, mixed)
    old_ca = authority.ca.read_bytes()
    authority.ca.write_bytes(new.ca.read_bytes())
    until(lambda: knock(server.port, mixed))
    trusting: ssl.SSLContext = mixed
    trusting.load_cert_chain(authority.directory / "worker.pem", authority.directory / "worker.key")
    assert not knock(server.port, trusting)
    authority.ca.write_bytes(old_ca)


def test_a_removed_authority_loses_its_connections_and_a_renewed_one_keeps_them(
    authority: Authority, tmp_path: Path
) -> None:
    """The renewed one is not valid yet, as after a renewal on a machine whose clock is ahead."""
    form = Form("kept", authority=True)
    kept = issue(form)
    renewed = issue(replace(form, days=(1, 2), serial=form.serial + 1))
    holder = issue(Form("holder"), kept)
    (authority.directory / "holder.pem").write_bytes(holder.pem)
    (authority.directory / "holder.key").write_bytes(holder.key_pem)
    trusted = tmp_path / "trusted.pem"
    trusted.write_bytes(authority.ca.read_bytes() + kept.pem)
    files = {"cert_file": authority.directory / "server.pem", "key_file": authority.directory / "server.key"}
    with (
        closing(TlsServer(None, tmp_path / "member", trusted_ca_file=trusted, **files)) as server,
        closing(connected(server.port, context(authority, "holder"))) as staying,
        closing(connected(server.port, context(authority, "leaver"))) as leaving,
    ):
        assert all(ask(each).startswith(b"HTTP/1.1 200") for each in (staying, leaving))
        trusted.write_bytes(renewed.pem)
        assert [line["error"] for line in server.rejected(1)] == [
            "x509: certificate signed by unknown authority"
        ]
        assert is_closed(leaving)
        assert ask(staying).startswith(b"HTTP/1.1 200")


def test_invalid_certificate_files_leave_the_old_ones_in_use(server: TlsServer, authority: Authority) -> None:
    old = serial(server, authority)
    key = authority.directory / "server.key"
    kept = key.read_bytes()
    key.write_bytes(b"nonsense")
    until(lambda: "failed to create peer certificate" in server.printed.text())
    assert serial(server, authority) == old
    key.write_bytes(kept)
    until(lambda: "certificates were loaded again" in server.printed.text())
    assert serial(server, authority) == old


@pytest.mark.parametrize("invalid", ["key", "ca"])
def test_a_revocation_closes_a_connection_while_another_file_is_invalid(
    server: TlsServer, authority: Authority, invalid: str
) -> None:
    with (
        closing(connected(server.port, context(authority, "worker"))) as staying,
        closing(connected(server.port, context(authority, "leaver"))) as leaving,
    ):
        assert all(ask(each).startswith(b"HTTP/1.1 200") for each in (staying, leaving))
        path = authority.ca if invalid == "ca" else authority.directory / "server.key"
        path.write_bytes(b"nonsense")
        authority.revoke("leaver")
        assert "revoked" in server.rejected(1)[0]["error"]
        assert is_closed(leaving)
        assert ask(staying).startswith(b"HTTP/1.1 200")


def test_an_authority_is_removed_while_the_key_is_invalid(
    server: TlsServer, authority: Authority, tmp_path: Path
) -> None:
    leaver = context(authority, "leaver")
    assert knock(server.port, leaver)
    (authority.directory / "server.key").write_bytes(b"nonsense")
    authority.ca.write_bytes(Authority(tmp_path / "new", "new").ca.read_bytes())
    until(lambda: not knock(server.port, leaver))
