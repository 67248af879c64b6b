"""The calls of former releases still do what they did."""

import hmac
import json
import pickle
from dataclasses import replace
from pathlib import Path
from random import Random
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from jwt.algorithms import get_default_algorithms

from pyetcd import embed, explore, logs, testing
from pyetcd.auth import signing
from pyetcd.auth.simple_tokens import SimpleTokens
from pyetcd.auth.store import AuthStore
from pyetcd.autopilot import decisions
from pyetcd.cluster.identity import Identity
from pyetcd.cluster.incarnation import UNKNOWN
from pyetcd.cluster.membership import Member
from pyetcd.config.server_config import ServerConfig
from pyetcd.explore import metrics
from pyetcd.logs.files import File
from pyetcd.member import chores
from pyetcd.metrics import Histogram, Registry
from pyetcd.mvcc import hash, past, record
from pyetcd.mvcc.answer import finish
from pyetcd.net.urls import parse_urls
from pyetcd.peer.calls import ClusterInfo
from pyetcd.proto import plain_put, raft_pb2, rpc_pb2, splice
from pyetcd.proto.kv_pb2 import Event, KeyValue
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.raft import Entry, EntryType, HardState, codec
from pyetcd.storage import schema
from pyetcd.storage.backend import Backend
from pyetcd.storage.bolt.database import Database
from pyetcd.storage.files import OsFiles
from pyetcd.storage.wal.log import Wal
from pyetcd.storage.wal.segments import make_first_segment
from pyetcd.ui import cluster, outages
from pyetcd.ui.context import Context
from tests.lease.lease_fakes import World
from tests.member import virtual_time
from tests.member.member_seams import UnsyncedFiles
from tests.member.whole_members import ask, configured, serving
from tests.support.direct_storage import DirectAppender
from tests.support.raft_server import VOTERS, Server

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")
STORED = KeyValue(key=b"k", value=b"v", create_revision=2, mod_revision=300, version=4, lease=7)


def test_rafts_types_are_encoded_as_protobuf_does() -> None:
    from pyetcd.peer.entries import add_framed, read_entry

    entry = Entry(term=2, index=300, type=EntryType.EntryNormal, data=b"data")
    encoded = codec.encode_entry(entry)
    assert codec.decode_entry(encoded) == read_entry(encoded, 0, len(encoded)) == entry
    parts: list[bytes] = []
    add_framed(parts, [entry])
    assert b"".join(parts) == len(encoded).to_bytes(8) + encoded
    state = raft_pb2.HardState(term=1, vote=2, commit=300).SerializeToString()
    assert codec.encode_hard_state(HardState(1, 2, 300)) == state
    assert codec.decode_hard_state(state) == HardState(1, 2, 300)
    snapshot = codec.decode_snapshot(raft_pb2.Snapshot(data=b"x", metadata={"index": 5}).SerializeToString())
    parsed = raft_pb2.Snapshot.FromString(codec.encode_snapshot(snapshot))
    assert (parsed.data, parsed.metadata.index) == (b"x", 5)


def test_etcds_messages_are_encoded_as_protobuf_does() -> None:
    stored = STORED.SerializeToString()
    assert splice.mod_revision_of(stored) == 300
    assert Event.FromString(splice.event(True, stored, stored)) == Event(type=1, kv=STORED, prev_kv=STORED)
    header = rpc_pb2.PutResponse.FromString(splice.response_header(1, 2, 3, 4)).header
    assert header == rpc_pb2.ResponseHeader(cluster_id=1, member_id=2, revision=3, raft_term=4)
    put = rpc_pb2.PutRequest(key=b"k")
    request = splice.internal_request(9, InternalRaftRequest.PUT_FIELD_NUMBER, put.SerializeToString())
    assert request == InternalRaftRequest(header={"ID": 9}, put=put).SerializeToString()
    assert splice.AscendingVarint()(300) == splice.AscendingVarint().encode(300) == b"\xac\x02"
    assert plain_put.plain_lease_id(rpc_pb2.LeaseKeepAliveRequest(ID=300).SerializeToString()) == 300
    assert plain_put.plain_lease_id(stored) is None


@pytest.mark.parametrize(("keep_lease", "lease"), [(True, 7), (False, 0)])
def test_a_record_without_its_value_keeps_its_lease_on_request(keep_lease: bool, lease: int) -> None:
    bare = KeyValue.FromString(record.without_value(STORED.SerializeToString(), keep_lease))
    assert (bare.key, bare.value, bare.lease) == (b"k", b"", lease)


def test_a_prefix_has_its_end() -> None:
    from pyetcd.cli.etcdctl.session import prefix_end

    assert [prefix_end(key=key) for key in (b"a\xff", b"\xff", b"")] == [b"b", b"\0", b"\0"]


def test_a_keys_past_revisions_are_listed() -> None:
    history: dict[bytes, past.Past] = {}
    for revision in (3, 5):
        past.push(history, b"k", revision)
    assert past.revisions_of(history[b"k"]) == [3, 5]


def test_each_signer_signs_by_its_method() -> None:
    assert signing.Secret("384", b"secret").sign(b"data") == hmac.digest(b"secret", b"data", "sha384")
    curve, edwards = ec.generate_private_key(ec.SECP256R1()), ed25519.Ed25519PrivateKey.generate()
    primes = rsa.generate_private_key(65537, 2048)
    for method, key, signer in (
        ("ES256", curve, signing.Ecdsa(curve.public_key(), curve, "256")),
        ("EdDSA", edwards, signing.Ed25519(edwards.public_key(), edwards)),
        ("RS512", primes, signing.Rsa(primes.public_key(), primes, "512", probabilistic=False)),
        ("PS256", primes, signing.Rsa(primes.public_key(), primes, "256", probabilistic=True)),
    ):
        signature = signer.sign(b"data")
        assert get_default_algorithms()[method].verify(b"data", key.public_key(), signature)
        assert signer.verify(b"data", signature)
        assert not signer.verify(b"other", signature)


def test_unusable_certificates_are_explained() -> None:
    from pyetcd.api.key_pairs import authority_trouble, pair_trouble

    certificate, key = b"-----BEGIN CERTIFICATE-----\n", b"-----BEGIN PRIVATE KEY-----\n"
    assert "may have been switched" in pair_trouble(key, certificate)
    assert pair_trouble(certificate, key) == "x509: malformed certificate"
    assert authority_trouble(key, "ca.pem") == "no certificate was found in ca.pem"


def test_a_configuration_tells_its_database_and_its_listeners() -> None:
    assert ServerConfig(data_dir="/d").backend_path == "/d/member/snap/db"
    assert not ServerConfig().splits_http
    assert ServerConfig(listen_client_http_urls=parse_urls(["http://127.0.0.1:1"])).splits_http


def test_a_sink_has_written_its_lines_after_a_flush(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    logs.attach(None)
    for sink in (embed.Lines(), File(str(tmp_path / "log"))):
        sink.attach(loop=None)
        sink.write(logs.ERROR, b"line\n")
        sink.flush(timeout_seconds=1)
        sink.close()
    assert caplog.messages == (tmp_path / "log").read_text().split() == ["line"]


def test_a_lessor_loads_its_leases_and_their_keys() -> None:
    first = World()
    second = World(first.bucket).lessor
    first.lessor.grant(1, 60)
    first.lessor.checkpoint(1, 20)
    second.load()
    second.attach_all({b"kept": 1, b"orphan": 2})
    assert (list(second.lookup(1).keys), second.lease_of(b"orphan")) == ([b"kept"], 0)
    assert second.lookup(1).left_ttl == 20


def test_a_backend_is_hashed_closed_and_opened_without_a_loop(tmp_path: Path) -> None:
    files, path = OsFiles(), str(tmp_path / "db")
    backend = Backend.open(files, path, None)
    backend.put(schema.MEMBERS, schema.member_key(255), b"{}")
    assert backend.pinned_bytes == 0
    backend.close_now()
    Database(files, path, files.open(path, write=False), None, True, False, 0).close()
    backend = Backend.open(files, path, None)
    assert backend.get(schema.MEMBERS, b"ff") == b"{}"
    pin = backend.pin()
    assert finish(hash.hash_database(pin, lambda *_: True)) == (finish(hash.hash_database(pin)), 1)
    pin.close()
    backend.close_now()


def test_a_map_grows(tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(b"ab")
    with (tmp_path / "file").open() as file:
        view = OsFiles().mmap(file.fileno(), 1)
        OsFiles().grow_map(view, 2)
        assert view[:] == b"ab"


def test_a_log_is_written_without_a_given_encoder(tmp_path: Path) -> None:
    files, directory = OsFiles(), str(tmp_path / "wal")
    segments = [make_first_segment(files, directory, b"", 4096)]
    settings = {"executor": None, "on_named": None, "segment_bytes": 4096, "fsync": False}
    wal = Wal(files, directory, DirectAppender(files), segments, b"", **settings)
    wal.save(HardState(1, 0, 0), [Entry(term=1, index=1, type=EntryType.EntryNormal, data=b"payload")], True)
    wal.close()
    assert b"payload" in next(tmp_path.rglob("*.wal")).read_bytes()


def test_an_auth_store_hashes_with_the_given_function(tmp_path: Path) -> None:
    backend = Backend.open(OsFiles(), str(tmp_path / "db"), None)
    store = AuthStore(backend, SimpleTokens(float, Random(1), 300.0), bytes.upper)
    store.user_add(rpc_pb2.AuthUserAddRequest(name="ann", password="plain"))
    assert store.user("ann").password == b"PLAIN"
    backend.close_now()


def test_a_members_parts_answer_by_their_former_names(tmp_path: Path) -> None:
    from pyetcd.former_names import MEMBER

    async def scenario() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            await ask(member, rpc_pb2.LeaseGrantRequest(ID=7, TTL=60))
            await ask(member, rpc_pb2.PutRequest(key=b"k", lease=7))
            assert list(member.leases.keys_of(7)) == [b"k"]
            assert member.store.settled_revision == 2
            assert member._applier.applied_index == member.applied_index
            assert [name for name in MEMBER if not hasattr(member, name)] == []

    virtual_time.run(scenario())


def test_metrics_are_recorded_and_compared() -> None:
    histogram = Histogram((1.0, 5.0))
    histogram.observe_since(10.0, [9.5, 7.0, 6.0])
    assert (list(histogram.counts), histogram.total) == ([1, 2, 0], 7.5)
    before, last = SimpleNamespace(at=1, counters={"puts": 4}), SimpleNamespace(at=3, counters={"puts": 10})
    assert metrics.Rates(last, before).rate("puts") == 3


def test_member_lists_tell_who_serves_and_who_was_replaced() -> None:
    urls = ("http://a:1",)
    founding, used = ClusterInfo(9, [Member(1, urls)]), ClusterInfo(9, [Member(2, urls, client_urls=urls)])
    assert decisions.serving([founding, used]) == [used]
    assert decisions.is_replaced(decisions.Claimant("a", urls, 1), [used])
    assert not decisions.is_replaced(decisions.Claimant("a", urls, 1), [founding])


def test_a_record_with_new_fields_unpacks_to_the_released_ones() -> None:
    identity = Identity(1, 2, log="log")._replace(cluster_id=3)
    assert (*identity, identity.log) == (1, 3, UNKNOWN, (), "log")
    assert identity == (1, 3, UNKNOWN, ())
    assert identity != identity._replace(log="other")
    assert (*ClusterInfo(9, (), is_empty=True),) == (9, (), UNKNOWN, "")


def test_a_record_with_new_fields_is_still_a_tuple() -> None:
    identity = Identity(1, forced_out=(7,), log="log")
    assert json.dumps(identity) == json.dumps((1, 0, UNKNOWN, (7,)))
    assert sorted([Identity(2), identity]) == [identity, Identity(2)]
    assert pickle.loads(pickle.dumps(identity)) == identity
    with pytest.raises(TypeError, match="members"):
        ClusterInfo(9)


def test_the_overview_says_why_the_cluster_does_not_serve(tmp_path: Path) -> None:
    with testing.Server(tmp_path / "data") as member, member.client() as client:
        overview = cluster.latest_overview(Context(client, explore.Monitor(client), False))
    (only,) = overview.members
    up, down = replace(only, role="leader", read_seconds=0.1), replace(only, role="unreachable")
    assert outages.trouble_of(replace(overview, members=[up, up, down])) is None
    waiting = replace(up, read_seconds=None)
    assert outages.trouble_of(replace(overview, members=[waiting, down, down]))["state"] == "No quorum"


def test_the_former_list_of_loops_needs_no_self_check() -> None:
    parts = Mock()
    loops = list(chores.chores(ServerConfig(), *[parts] * 10))
    assert parts.purge_for_ever() in loops
    assert parts.check_late() in loops


def test_a_node_takes_a_timeout_and_describes_its_work() -> None:
    node = Server(voters=VOTERS).node
    node.set_randomized_election_timeout(1)
    node.tick()
    assert "Candidate" in node.ready().describe()


def test_a_registry_is_exposed_in_one_piece() -> None:
    registry = Registry()
    registry.counter("calls_total", "Calls.")
    assert registry.expose().endswith(b"\ncalls_total 0\n")
