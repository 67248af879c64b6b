"""The executables from end to end, without Go: a member with TLS and users under each kind of client, and a
cluster that loses its leader."""

import json
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import grpc
import pytest

import pyetcd
from pyetcd.proto.rpc_pb2 import (
    AuthenticateRequest,
    AuthenticateResponse,
    PutRequest,
    RangeRequest,
    RangeResponse,
)
from tests.clusters.cluster import Cluster
from tests.clusters.cluster_load import Load
from tests.clusters.programs import OURS
from tests.interop.servers import Etcd
from tests.interop.tls_servers import TlsServer
from tests.support.certificates import Authority

SECONDS = 60


def run(program, *arguments):
    command = [Path(sys.executable).with_name(program), *arguments]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout


@pytest.fixture(scope="module")
def tls(tmp_path_factory):
    """A client's options for a member with mutual TLS. The user ann may use /team/."""
    directory = tmp_path_factory.mktemp("member")
    authority = Authority(directory)
    cert, key = authority.issue("member", ["127.0.0.1"])
    flags = {"cert_file": cert, "key_file": key, "trusted_ca_file": authority.ca, "bcrypt_cost": 4}
    with closing(TlsServer(None, directory, **flags)) as member:
        options = {"endpoints": member.client_url, "cacert": authority.ca, "cert": cert, "key": key}
        with pyetcd.connect(**options, timeout=SECONDS) as client:
            for name in "root", "ann":
                client.auth.add_user(name, "secret")
                client.auth.add_role(name)
                client.auth.grant_role(name, name)
            client.auth.grant_permission("ann", "readwrite", "/team/", prefix=True)
            client.auth.enable()
        yield options


def test_a_grpc_client_logs_in_over_tls_and_may_use_only_its_prefix(tls):
    credentials = grpc.ssl_channel_credentials(
        *(tls[name].read_bytes() for name in ("cacert", "key", "cert"))
    )
    with grpc.secure_channel(tls["endpoints"].removeprefix("https://"), credentials) as channel:

        def call(path, request, *metadata):
            return channel.unary_unary(f"/etcdserverpb.{path}")(
                request.SerializeToString(), SECONDS, metadata
            )

        login = call("Auth/Authenticate", AuthenticateRequest(name="ann", password="secret"))
        token = "token", AuthenticateResponse.FromString(login).token
        call("KV/Put", PutRequest(key=b"/team/grpc", value=b"1"), token)
        [found] = RangeResponse.FromString(call("KV/Range", RangeRequest(key=b"/team/grpc"), token)).kvs
        assert found.value == b"1"
        with pytest.raises(grpc.RpcError, match="etcdserver: permission denied"):
            call("KV/Put", PutRequest(key=b"/other"), token)


def test_etcdctl_saves_a_snapshot_that_etcdutl_restores(tls, tmp_path):
    etcdctl = ["etcdctl", *(f"--{name}={value}" for name, value in tls.items()), "--user=root:secret"]
    etcdctl += [f"--dial-timeout={SECONDS}s", f"--command-timeout={SECONDS}s"]
    revision = json.loads(run(*etcdctl, "put", "greeting", "hello", "-w=json"))["header"]["revision"]
    assert run(*etcdctl, "get", "greeting") == "greeting\nhello\n"
    run(*etcdctl, "snapshot", "save", tmp_path / "snapshot")
    run("etcdutl", "snapshot", "restore", tmp_path / "snapshot", f"--data-dir={tmp_path / 'data'}")
    with (
        closing(Etcd(tmp_path)) as restored,
        pyetcd.connect(restored.client_url, user="root", password="secret", timeout=SECONDS) as client,
    ):
        found = client.get("greeting")
    assert (found.value, found.mod_revision) == (b"hello", revision)


def test_three_members_lose_no_write_when_their_leader_is_killed(tmp_path):
    with Cluster(tmp_path, [OURS] * 3) as cluster:
        with Load(cluster) as load:  # checks its history at the end
            load.wait_writes(seconds=SECONDS)
            leader = cluster.leader(seconds=SECONDS)
            leader.kill()
            cluster.leader(cluster.others(leader), SECONDS)
            load.wait_writes(seconds=SECONDS)
            cluster.restart(leader)
        cluster.same_hashes()
