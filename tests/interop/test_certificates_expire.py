"""Members announce the end of certificates in their metrics, in their log and in `etcdctl top`."""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import closing
from pathlib import Path

from cryptography import x509

from pyetcd.explore.fetching import scrape
from pyetcd.net.dialing import Tls
from pyetcd.net.endpoints import Target
from tests.interop.tls_servers import TlsServer, ask, connected, context
from tests.support.certificates import Authority
from tests.support.waiting import until

HOSTS = ["127.0.0.1", "localhost"]
PATIENCE_SECONDS = 60.0
SOON = "a certificate expires soon"


class Secured(TlsServer):
    @property
    def peer_url(self) -> str:
        return f"https://127.0.0.1:{self.peer_port}"


def end_of(path: Path) -> float:
    return x509.load_pem_x509_certificate(path.read_bytes()).not_valid_after_utc.timestamp()


def test_a_member_announces_its_own_certificates_and_those_of_its_connections(tmp_path: Path) -> None:
    clients = Authority(tmp_path / "clients", days=100)
    peers = Authority(tmp_path / "peers", "ca", days=25, age_days=300)
    cert, key = clients.issue("server", HOSTS, days=(-300, 10))
    peer_cert, peer_key = peers.issue("member", HOSTS, days=(-1, 200))
    dialling_cert, dialling_key = peers.issue("dialling", HOSTS, days=(-1, 300))
    worker, _ = clients.issue("worker", days=(-1, 5))
    other, _ = peers.issue("other", HOSTS, days=(-1, 3))
    admin, admin_key = clients.issue("admin", days=(-1, 90))
    tls = Tls(clients.ca.read_bytes(), admin.read_bytes(), admin_key.read_bytes(), skip_verify=False)
    server = Secured(
        None,
        tmp_path / "member",
        cert_file=cert,
        key_file=key,
        trusted_ca_file=clients.ca,
        peer_cert_file=peer_cert,
        peer_key_file=peer_key,
        peer_client_cert_file=dialling_cert,
        peer_client_key_file=dialling_key,
        peer_trusted_ca_file=peers.ca,
    )

    def ends() -> dict[str, float]:
        return scrape(Target(server.client_url), tls, PATIENCE_SECONDS).certificate_ends()

    def warned() -> list[tuple[str, list[str]]]:
        lines = [json.loads(line) for line in server.printed.text().splitlines() if SOON in line]
        return sorted((line["of"], line["names"]) for line in lines)

    with (
        closing(server),
        closing(connected(server.port, context(clients, "worker"))) as client,
        closing(connected(server.peer_port, context(peers, "other"))) as peer,
    ):
        assert all(ask(each).startswith(b"HTTP/1.1 200") for each in (client, peer))
        files = {
            "cert-file": cert,
            "trusted-ca-file": clients.ca,
            "peer-cert-file": peer_cert,
            "peer-client-cert-file": dialling_cert,
            "peer-trusted-ca-file": peers.ca,
            "clients": worker,
            "peers": other,
        }
        assert ends() == {of: end_of(path) for of, path in files.items()}

        command = [Path(sys.executable).with_name("etcdctl"), "top", "--once", "--interval=100ms"]
        flags = [f"--endpoints={server.client_url}", f"--cacert={clients.ca}", "--command-timeout=60s"]
        shown = subprocess.check_output(
            [*command, *flags, f"--cert={admin}", f"--key={admin_key}"], text=True
        )
        assert shown.splitlines()[2:6] == [
            "a certificate in --cert-file of default expires in 9 days",
            "a certificate of clients connected to default expires in 4 days",
            "a certificate in --peer-trusted-ca-file of default expires in 24 days",
            "a certificate of peers connected to default expires in 2 days",
        ]
        titles, row = (line.split() for line in shown.splitlines()[8:10])
        assert (titles[-1], row[-1]) == ("CERT", "9d")

        until(lambda: len(warned()) >= 4)
        assert warned() == [
            ("cert-file", ["CN=server"]),
            ("clients", ["worker"]),
            ("peer-trusted-ca-file", ["CN=ca"]),
            ("peers", ["other"]),
        ]

        old = end_of(cert)
        renewed, renewed_key = clients.issue("server", HOSTS, file="renewed", days=(-1, 80))
        renewed.replace(cert)
        until(lambda: "failed to create peer certificate" in server.printed.text())
        assert ends()["cert-file"] == old, "without its key, the new certificate is not in use"
        renewed_key.replace(key)
        Authority(tmp_path / "next", "ca", days=400).ca.replace(peers.ca)
        del files["peers"]  # their connection ends with its authority
        expected = {of: end_of(path) for of, path in files.items()}
        until(lambda: ends() == expected)
