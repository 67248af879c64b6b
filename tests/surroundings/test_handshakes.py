"""TLS agrees on the key exchange that Go would, and names the reason why a key cannot be used."""

import os
import socket
import struct
import subprocess

import pytest

from pyetcd._native import Channel, ClientTls, RpcError, Tls
from pyetcd.explore.fetching import fetch
from pyetcd.net import dialing
from tests.clusters.programs import OUR_ETCD
from tests.go_programs import go_program
from tests.native.wire_harness import listen_tcp, serving
from tests.support.certificates import Authority
from tests.support.missing import need_program

HYBRID, X25519, ANY = 4588, 29, 0
AGREED = [(ANY, "X25519MLKEM768"), (HYBRID, "X25519MLKEM768"), (X25519, "X25519")]
SUPPORTED_GROUPS, SIGNATURE_ALGORITHMS, SUPPORTED_VERSIONS, KEY_SHARE = 10, 13, 43, 51


@pytest.fixture
def pair(tmp_path):
    return Authority(tmp_path).issue("member", ["127.0.0.1"])


@pytest.fixture
def port(pair):
    with serving() as harness:
        yield listen_tcp(harness.server, 0, Tls(*(file.read_bytes() for file in pair)))


def go_server(pair, only):
    command = [go_program("gotls"), f"-only={only}", "-cert", pair[0], "-key", pair[1]]
    return subprocess.Popen(command, stdout=subprocess.PIPE, text=True)


@pytest.mark.parametrize(("only", "agreed"), AGREED)
def test_a_go_client_gets_its_best_key_exchange_in_one_round_trip(port, only, agreed):
    command = [go_program("gotls"), f"-only={only}", f"-dial=127.0.0.1:{port}"]
    assert subprocess.check_output(command, text=True) == f"{agreed} false\n"


@pytest.mark.parametrize(("demotes", "agreed"), [(0, "X25519"), (1, "CurveP384")])
def test_a_go_client_without_ml_kem_is_not_asked_for_another_curve(port, demotes, agreed):
    command = [go_program("gotls"), f"-only={ANY}", f"-dial=127.0.0.1:{port}"]
    without_ml_kem = os.environ | {"GODEBUG": f"tlsmlkem=0,tlsdemote256ecc={demotes}"}
    assert subprocess.check_output(command, text=True, env=without_ml_kem) == f"{agreed} false\n"


@pytest.mark.parametrize(("only", "agreed"), AGREED)
def test_a_go_peer_is_dialled_with_its_best_key_exchange_in_one_round_trip(pair, only, agreed):
    with go_server(pair, only) as go, serving() as harness:
        harness.server.dial(
            go.stdout.readline().strip(), "GET", "/", [], tls=ClientTls(insecure_skip_verify=True)
        )
        assert go.stdout.read() == f"{agreed} false\n"


@pytest.mark.parametrize(("switch", "agreed"), [("", "X25519MLKEM768"), ("other=1,tlsmlkem=0", "X25519")])
def test_etcdctl_offers_ml_kem_unless_gos_switch_turns_it_off(pair, switch, agreed):
    with go_server(pair, ANY) as go:
        flags = [f"--endpoints=https://{go.stdout.readline().strip()}", "--insecure-skip-tls-verify"]
        command = [OUR_ETCD.with_name("etcdctl"), *flags, "get", "key"]
        with subprocess.Popen(command, env=os.environ | {"GODEBUG": switch}) as etcdctl:
            seen = go.stdout.read()
            etcdctl.kill()
    assert seen == f"{agreed} false\n"


def test_the_tools_use_a_client_certificate_without_a_temporary_directory(pair, port, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", "/nonexistent")
    tls = dialing.Tls(None, pair[0].read_bytes(), pair[1].read_bytes(), skip_verify=True)
    assert fetch(f"https://127.0.0.1:{port}/metrics", tls, 60) == "GET /metrics 0"


@pytest.mark.parametrize("other", ["etcd.2", "", "a b"])
def test_a_name_that_the_tls_library_refuses_is_dialled_and_verified(tmp_path, other):
    authority = Authority(tmp_path)
    pair = authority.issue("member", ["etcd.1", "0.0.0.0"])
    with serving() as harness:
        port = listen_tcp(harness.server, 0, Tls(*(file.read_bytes() for file in pair)))

        def say(name):
            channel = Channel(f"127.0.0.1:{port}", tls=True, ca=authority.ca.read_bytes(), server_name=name)
            return channel.unary("/test.Echo/Say", b"hi", [], 60)

        assert say("etcd.1") == b"hi"
        with pytest.raises(RpcError, match="certificate is valid for"):
            say(other)


def counted(data, digits=2):
    return len(data).to_bytes(digits) + data


def answer_to_hello(port, share_group, share):
    """Send a ClientHello that lists X25519 before the hybrid. Return the first record of the answer."""
    extensions = {
        SUPPORTED_VERSIONS: counted(b"\3\4", 1),
        SIGNATURE_ALGORITHMS: counted(b"\4\3"),
        SUPPORTED_GROUPS: counted(struct.pack(">HH", X25519, HYBRID)),
        KEY_SHARE: counted(share_group.to_bytes(2) + counted(share)),
    }
    encoded = b"".join(kind.to_bytes(2) + counted(data) for kind, data in extensions.items())
    hello = b"\3\3" + bytes(33) + counted(b"\x13\1") + b"\1\0" + counted(encoded)
    with socket.create_connection(("127.0.0.1", port)) as client, client.makefile("rb") as answer:
        client.sendall(b"\x16\3\1" + counted(b"\1" + counted(hello, 3)))
        return answer.read(int.from_bytes(answer.read(5)[3:]))


def test_a_client_that_lists_ml_kem_second_is_asked_for_it(port):
    assert struct.pack(">HHH", KEY_SHARE, 2, HYBRID) in answer_to_hello(port, X25519, b"\x09" * 32)


@pytest.mark.parametrize("share", [b"\1", b"\1" * 1215, b"\xff" * 1216], ids=len)
def test_a_malformed_key_share_gets_the_alert_illegal_parameter(port, share):
    assert answer_to_hello(port, HYBRID, share) == bytes([2, 47])


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ("rsa:2432", "RSA key has 2432 bits"),
        ("rsa:2048 -pkeyopt rsa_keygen_pubexp:3", "RSA key has the exponent 3, below 65537"),
        ("rsa:2048 -pkeyopt rsa_keygen_primes:3", "RSA key has more than two primes"),
        ("ec -pkeyopt ec_paramgen_curve:P-224", "P-224 keys are not supported"),
    ],
)
def test_an_unusable_key_is_refused_with_its_reason_and_the_remedy(options, reason):
    need_program("openssl", "openssl")
    command = f"openssl req -x509 -nodes -subj /CN=member -keyout - -newkey {options}"
    both = subprocess.check_output(command.split(), stderr=subprocess.DEVNULL)
    for load in (lambda: Tls(both, both), lambda: ClientTls(cert=both, key=both)):
        with pytest.raises(ValueError, match=f"{reason}; make a key of 2048, 3072 or 4096 bits"):
            load()
