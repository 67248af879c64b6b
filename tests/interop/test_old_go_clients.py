"""Old versions of etcd's Go client and of etcdctl work. Each sends its own form of `:authority`, which some
HTTP/2 servers refuse outright.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import grpc
import pytest

from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse
from tests.go_programs import go_program
from tests.interop.servers import Etcd
from tests.support.certificates import Authority
from tests.support.ports import free_port

BUILD_SECONDS = 900  # the first that wants a program waits for it
ENDPOINTS = {
    "an address": "{tcp}",
    "a URL": "http://{tcp}",
    "a URL with a slash": "http://{tcp}/",
    "several, one of them down": "{tcp},127.0.0.1:1",
    "TLS": "https://{tls}",
    "TLS with a slash": "https://{tls}/",
    "a Unix socket": "unix://{unix}",
}


@dataclass(frozen=True, slots=True)
class Places:
    """Where one member is reached."""

    tcp: str
    tls: str
    unix: Path
    authority: Path

    def of(self, endpoints: str) -> str:
        return endpoints.format(tcp=self.tcp, tls=self.tls, unix=self.unix)


@pytest.fixture(scope="module")
def places(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Places]:
    directory = tmp_path_factory.mktemp("old")
    authority = Authority(directory / "certificates")
    certificate, key = authority.issue("server", ["127.0.0.1"])
    found = Places(f"127.0.0.1:{free_port()}", f"127.0.0.1:{free_port()}", directory / "x.sock", authority.ca)
    urls = f"http://{found.tcp},https://{found.tls},unix://{found.unix}"
    member = Etcd(
        directory,
        listen_client_urls=urls,
        advertise_client_urls=f"http://{found.tcp}",
        cert_file=certificate,
        key_file=key,
    )
    yield found
    member.close()


@pytest.mark.timeout(BUILD_SECONDS)
@pytest.mark.parametrize("program", ["client33", "client350"])
@pytest.mark.parametrize("endpoints", ENDPOINTS)
def test_an_old_client_puts_gets_watches_and_asks_for_the_status(
    program: str, places: Places, endpoints: str
) -> None:
    command = [go_program(program), places.of(ENDPOINTS[endpoints]), places.authority]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.stdout.split() == ["client", "client", "true"], done.stderr


@pytest.mark.timeout(BUILD_SECONDS)
@pytest.mark.parametrize("endpoint", ["http://{tcp}", "https://{tls}", "unix://{unix}"])
def test_etcdctl_3_4_asks_members_one_by_one(places: Places, endpoint: str) -> None:
    where = places.of(endpoint)

    def run(*arguments: str) -> str:
        flags = [f"--endpoints={where}", *([f"--cacert={places.authority}"] if "tls" in endpoint else [])]
        environment = {**os.environ, "ETCDCTL_API": "3"}
        command = [go_program("etcdctl34"), *flags, *arguments]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stderr
        return done.stdout

    status = run("endpoint", "status").split(", ")
    assert status[0] == where
    assert run("endpoint", "hashkv").startswith(f"{where}, ")
    assert "Finished defragmenting etcd member" in run("defrag")
    assert "Leadership transferred" in run("move-leader", status[1])
    assert run("endpoint", "status", "--cluster").startswith(f"http://{places.tcp}, ")


def test_grpcio_is_served_with_several_endpoints_and_on_a_unix_socket(places: Places) -> None:
    for target in (f"ipv4:{places.tcp},127.0.0.1:1", f"unix:{places.unix}"):
        with grpc.insecure_channel(target) as channel:
            put = channel.unary_unary(
                "/etcdserverpb.KV/Put",
                request_serializer=PutRequest.SerializeToString,
                response_deserializer=PutResponse.FromString,
            )
            assert put(PutRequest(key=b"a", value=b"b"), timeout=20).header.revision
