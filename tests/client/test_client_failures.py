"""Failover and retries: a read is repeated, and a write only if it had no effect."""

import pickle
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress

import grpc
import pytest

import pyetcd
from pyetcd.client import policy
from pyetcd.client.txn import get, put, when
from pyetcd.proto.errors import LEADER_CHANGED, NO_LEADER
from pyetcd.proto.rpc_pb2 import PutResponse, StatusResponse
from tests.client.client_harness import PATIENCE, only_pyetcd, prefer
from tests.clusters.cluster import Cluster
from tests.clusters.programs import GO, OURS
from tests.clusters.proxies import State
from tests.go_programs import go_program
from tests.support.ports import free_port
from tests.support.waiting import until

LONG = 600


@pytest.fixture
def lose_response(relay):
    """Run a call, and break its connection once the server has got the request that contains "marked"."""

    def run(call, applied=lambda: True):
        relay.mute_after = b"marked"
        with ThreadPoolExecutor() as pool:
            calling = pool.submit(call)
            until(lambda: relay.mute_after is None and applied())
            relay.cut()
            return calling.result()

    return run


def test_a_write_whose_response_is_lost_is_not_repeated(connect, relay, other, lose_response):
    client = connect(relay.url)
    nested = when().then(when().then(put("marked", "v")))
    for write in (lambda: client.put("marked", "v"), lambda: client.txn(nested)):
        other.delete("marked")
        with pytest.raises(pyetcd.OutcomeUnknown, match="outcome unknown"):
            lose_response(write, lambda: other.exists("marked"))
        assert client.get("marked").version == 1


def test_reads_and_locks_survive_a_lost_response(relay, connect, other, lose_response):
    client = connect(relay.url)
    assert lose_response(lambda: client.get("marked")) is None
    assert lose_response(lambda: client.txn(when().then(get("marked"))))
    revision = lose_response(client.lock("marked", ttl=LONG).acquire, other.count)
    assert [item.create_revision for item in other.list()] == [revision]


@only_pyetcd
def test_a_write_waits_for_a_server_that_is_down(connect, relay, other):
    relay.down = True
    with ThreadPoolExecutor() as pool:
        writing = pool.submit(connect([f"127.0.0.1:{free_port()}", relay.url]).put, "k", "v")
        until(lambda: relay.accepted > 2)
        relay.down = False
        assert writing.result().revision == other.get("k").create_revision


def test_an_unreachable_cluster_is_unavailable(connect):
    endpoint = f"127.0.0.1:{free_port()}"
    client = connect(endpoint, timeout=0.1)
    with pytest.raises(pyetcd.Unavailable, match=endpoint):
        client.put("k", "v")
    for call in (client.get, client.watch, lambda name: client.lock(name).acquire()):
        with pytest.raises(pyetcd.Unavailable):
            call("k")


@only_pyetcd
def test_calls_leave_a_silent_member(connect, relays, other):
    reader, writer = (connect([relay.url for relay in relays], failover_timeout=0.15) for _ in range(2))
    for client in (reader, writer):
        prefer(client, relays[0].url)
    reader.get("k")
    relays[0].silent = True
    writer.put("k", "v")
    assert reader.get("k").version == 1


@only_pyetcd
def test_a_write_to_a_member_that_falls_silent_ends_early(connect, relays, other):
    client = connect([relay.url for relay in relays], failover_timeout=0.15, timeout=LONG)
    for relay in relays:
        relay.mute_after = b"marked"
    with pytest.raises(pyetcd.OutcomeUnknown, match="stopped serving"):
        client.put("marked", "v")


@only_pyetcd
def test_a_write_outlasts_a_stall_of_all_members(connect, relays, other):
    client = connect([relay.url for relay in relays], failover_timeout=0.9)
    client.put("k", "v")
    resume = threading.Event()
    for relay in relays:
        relay.stall_at = b"", resume
    with ThreadPoolExecutor() as pool:
        try:
            writing = pool.submit(client.put, "stalled", "v")
            assert not wait([writing], 1.5).done
        finally:
            resume.set()
        assert writing.result().revision == other.get("stalled").create_revision


@only_pyetcd
def test_a_slow_call_succeeds_when_no_thread_can_start(relays, other, monkeypatch):
    def refuse(work, name):
        resume.set()
        raise RuntimeError("can't create new thread at interpreter shutdown")

    resume = threading.Event()
    for relay in relays:
        relay.stall_at = b"marked", resume
    monkeypatch.setattr("pyetcd.client.blocking.runtime.spawn", refuse)
    with other.at([relay.url for relay in relays], failover_timeout=0.15) as client:
        assert client.get("marked") is None


@pytest.mark.parametrize("kind", [OURS, GO])
def test_a_watch_and_a_lock_outlast_a_partition_and_a_dead_leader(kind, tmp_path):
    def write(key):
        while not client.exists(key):
            try:
                client.create(key, "v", timeout=2)
            except pyetcd.OutcomeUnknown, pyetcd.Unavailable:
                continue

    flags = {"heartbeat_interval": 50, "election_timeout": 500, "unsafe_no_fsync": "true"}
    with (
        Cluster(tmp_path, [kind] * 3, proxied=True, **flags) as cluster,
        pyetcd.connect([member.client_url for member in cluster.members], timeout=PATIENCE) as client,
    ):
        first = cluster.follower()
        prefer(client, first.client_url)
        with client.lock("job", ttl=LONG), client.watch("k", prefix=True) as watch:
            cluster.isolate(first, State.CUT)
            write("k1")
            assert next(watch).key == b"k1"
            cluster.heal()
            target = cluster.follower()

            def has_moved():
                try:
                    with client.at(client.endpoints, timeout=5) as impatient:
                        impatient.cluster.move_leader(cluster.id_of(target))
                except pyetcd.EtcdError:  # a busy machine may cause an election meanwhile
                    return False
                return cluster.leader() is target

            until(has_moved)
            target.kill()
            write("k2")
            assert next(watch).key == b"k2"


@pytest.mark.parametrize("kind", [OURS, GO])
def test_writes_and_watches_leave_a_partitioned_member_before_it_notices(kind, connect, tmp_path):
    flags = {"heartbeat_interval": 50, "election_timeout": 5000, "unsafe_no_fsync": "true"}
    with Cluster(tmp_path, [kind] * 3, proxied=True, **flags) as cluster:
        cut_off, urls = cluster.follower(), [member.client_url for member in cluster.members]
        cut_off.output.wait("fast-forwarding election ticks")  # after the cut, that would make it notice
        busy, idle, watcher = (connect(urls, failover_timeout=0.6) for _ in range(3))
        for client in (busy, idle, watcher):
            prefer(client, cut_off.client_url)
        watch = watcher.watch("k")
        busy.put("other", "v")
        cluster.isolate(cut_off, State.STALLED)
        with suppress(pyetcd.OutcomeUnknown):  # unless this machine stalls, it is sent without a probe
            busy.put("other", "v")
        busy.put("other", "w")
        revision = idle.put("k", "v").revision  # its probe has kept the write from the member
        assert next(watch).revision == revision
        assert cut_off.client.status().leader


@contextmanager
def mock_member(services):
    """Serve functions by the names of etcd's services and methods. Yield the address."""
    handlers = [
        grpc.method_handlers_generic_handler(
            f"etcdserverpb.{service}",
            {name: grpc.unary_unary_rpc_method_handler(method) for name, method in methods.items()},
        )
        for service, methods in services.items()
    ]
    server = grpc.server(ThreadPoolExecutor(64), handlers)
    port = server.add_insecure_port(f"127.0.0.1:{free_port()}")
    server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        server.stop(None).wait()


@pytest.mark.parametrize("cause", [LEADER_CHANGED, NO_LEADER])
def test_a_write_that_a_failed_leader_has_swallowed_ends_after_the_election(connect, cause):
    puts, refusals, done = [], [cause.message], threading.Event()

    def swallow(request, context):
        puts.append(request)
        done.wait()
        return b""

    def read(request, context):
        if puts and refusals:
            context.abort(grpc.StatusCode.UNAVAILABLE, refusals.pop())
        return b""

    with mock_member({"KV": {"Put": swallow, "Range": read}}) as url:
        try:
            dead = f"127.0.0.1:{free_port()}"
            client = connect([url, dead], failover_timeout=0.15, dial_timeout=PATIENCE)
            with pytest.raises(pyetcd.OutcomeUnknown, match="leader changed"):
                client.put("k", "v")
            assert len(puts) == 1
        finally:
            done.set()


@only_pyetcd
@pytest.mark.parametrize("status", ["applying", "blocked", "refused"])
def test_a_write_waits_for_a_member_that_may_be_applying_it(connect, relay, other, status):
    puts, done = [], threading.Event()

    def apply(request, context):
        puts.append(request)
        done.wait()
        return PutResponse(header={"revision": 7}).SerializeToString()

    def read(request, context):
        if puts:
            done.wait()
        return b""

    def tell_status(request, context):
        if status == "refused":
            context.abort(grpc.StatusCode.PERMISSION_DENIED, "etcdserver: permission denied")
        if status == "blocked":
            done.wait()
        return StatusResponse(raftIndex=9, raftAppliedIndex=8).SerializeToString()

    services = {"KV": {"Put": apply, "Range": read}, "Maintenance": {"Status": tell_status}}
    with mock_member(services) as url, ThreadPoolExecutor() as pool:
        try:
            client = connect([url, relay.url], failover_timeout=1.5)
            prefer(client, url)
            writing = pool.submit(client.put, "k", "v")
            until(lambda: puts)
            assert client.get("k") is None  # reads leave the member
            assert not wait([writing], 1.0).done
        finally:
            done.set()
        assert writing.result().revision == 7


@only_pyetcd
@pytest.mark.timeout(900)  # real etcd may have to be built
def test_a_lease_is_renewed_through_gos_proxy(connect, server, tmp_path):
    address = f"127.0.0.1:{free_port()}"
    flags = [
        f"--endpoints={server.client_url}",
        f"--listen-addr={address}",
        f"--advertise-client-url={address}",
    ]
    with subprocess.Popen([go_program("etcd"), "grpc-proxy", "start", *flags], cwd=tmp_path) as proxy:
        try:
            leases = connect(address).leases
            # If the proxy misses the member's first answer, it asks again after a third of the TTL.
            assert leases.renew(leases.grant(30), timeout=60) == 30
        finally:
            proxy.kill()


def test_pauses_follow_whole_rounds_and_stay_short():
    pauses = [policy.backoff(failures, 3) for failures in range(1, 10_000)]
    assert not any(pauses[0::3] + pauses[1::3])
    assert 0 < pauses[2] < pauses[8] < pauses[-1] <= max(pauses) <= 0.5


def test_exceptions_cross_process_boundaries():
    for error in (pyetcd.Compacted("gone", revision=7), pyetcd.LockTimeout("late", 4)):
        copy = pickle.loads(pickle.dumps(error))
        assert (type(copy), str(copy), vars(copy)) == (type(error), error.message, vars(error))
