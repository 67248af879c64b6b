"""Maintenance.Defragment is answered, logged and counted as by etcd, but blocks no other requests."""

from __future__ import annotations

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from urllib.request import urlopen

import pytest

from pyetcd.proto.health_pb2 import HealthCheckRequest, HealthCheckResponse
from pyetcd.proto.rpc_pb2 import (
    CompactionRequest,
    CompactionResponse,
    DefragmentRequest,
    DefragmentResponse,
    HashRequest,
    HashResponse,
    RangeRequest,
    RangeResponse,
    StatusRequest,
    StatusResponse,
)
from pyetcd.store.storage.defrag import PREFIX
from tests.clusters.cluster import until
from tests.interop.gateway_twins import Asked, ask
from tests.interop.servers import Etcd, GoEtcd, RealEtcd

FIELDS = [
    "path",
    "current-db-size-bytes-diff",
    "current-db-size-bytes",
    "current-db-size",
    "current-db-size-in-use-bytes-diff",
    "current-db-size-in-use-bytes",
    "current-db-size-in-use",
    "took",
]


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[Etcd]:
    server = Etcd(tmp_path / "ours")
    yield server
    server.close()


@pytest.fixture(autouse=True)
def _directories(tmp_path: Path) -> None:
    for name in ("ours", "go"):
        (tmp_path / name).mkdir()


def fill(server: Etcd | GoEtcd, count: int = 300) -> None:
    """Then compact nearly all of it away."""
    for number in range(count):
        server.put(b"key-%03d" % (number % 10), bytes(10_000))
    server.call("KV/Compact", CompactionRequest(revision=count, physical=True), CompactionResponse)


def status(server: Etcd | GoEtcd) -> StatusResponse:
    response = server.call("Maintenance/Status", StatusRequest(), StatusResponse)
    assert isinstance(response, StatusResponse)
    return response


def defragment(server: Etcd | GoEtcd) -> DefragmentResponse:
    response = server.call("Maintenance/Defragment", DefragmentRequest(), DefragmentResponse)
    assert isinstance(response, DefragmentResponse)
    return response


def database_hash(server: Etcd | GoEtcd) -> int:
    response = server.call("Maintenance/Hash", HashRequest(), HashResponse)
    assert isinstance(response, HashResponse)
    return response.hash


def metric(server: Etcd, name: str) -> float:
    with urlopen(f"{server.client_url}/metrics", timeout=20) as response:
        return next(
            float(line.split()[1])
            for line in response.read().decode().splitlines()
            if line.startswith(name + " ")
        )


def lines(server: Etcd | GoEtcd, message: str) -> list[dict[str, object]]:
    text = server.printed.text()
    found = [json.loads(line) for line in text.splitlines() if line.startswith("{")]
    return [line for line in found if line["msg"] == message]


def test_the_answer_the_log_and_the_metric_are_etcds(etcd: Etcd, goetcd: Path, tmp_path: Path) -> None:
    go = GoEtcd(goetcd, tmp_path / "go")
    try:
        for server in (etcd, go):
            fill(server)
            before = status(server)
            assert defragment(server) == DefragmentResponse(), "without a header"
            assert status(server).dbSize < before.dbSize / 2
            asked = Asked("/v3/maintenance/defragment", b"{}")
            told = ask(server, asked)
            assert (told.status, told.body) == (200, b"{}")
        until(lambda: len(lines(etcd, "finished defragment")) >= 2, "the log has both")
        done = lines(etcd, "finished defragmenting directory")[0]
        assert [name for name in done if name not in ("level", "ts", "caller", "msg")] == FIELDS
        assert len(lines(etcd, "starting defragment")) == len(lines(etcd, "finished defragment")) == 2
        assert lines(etcd, "grpc service status changed")[-1]["status"] == "SERVING"
        assert metric(etcd, "etcd_disk_backend_defrag_duration_seconds_count") == 2
        assert metric(etcd, "etcd_disk_defrag_inflight") == 0
    finally:
        go.close()


def test_everything_is_there_also_for_go_and_after_restarts(etcd: Etcd, goetcd: Path, tmp_path: Path) -> None:
    fill(etcd)
    for number in range(100):
        etcd.put(b"last-%d" % number, b"value")
    before = database_hash(etcd)
    defragment(etcd)
    assert database_hash(etcd) == before
    etcd.restart()
    assert database_hash(etcd) == before
    defragment(etcd)
    etcd.stop()
    go = GoEtcd(goetcd, tmp_path / "ours")
    try:
        assert status(go).dbSize < 2_000_000
        defragment(go)
    finally:
        go.close()


def is_served_during_a_copy(etcd: Etcd, folder: Path, prefix: bytes) -> bool:
    """Defragment beside puts and gets. Return whether one unfinished copy has outlasted a pair of them."""
    served = []
    with ThreadPoolExecutor() as pool:
        defragmented = pool.submit(defragment, etcd)
        while not defragmented.done():
            key, copies = prefix + b"%d" % len(served), list(folder.rglob(PREFIX + "*"))
            etcd.put(key, b"v")
            assert etcd.call("KV/Range", RangeRequest(key=key), RangeResponse).count == 1
            served.append(any(copy.exists() for copy in copies))
        defragmented.result()
    every = RangeRequest(key=prefix, range_end=prefix + b"~", count_only=True)
    assert etcd.call("KV/Range", every, RangeResponse).count == len(served)
    return any(served)


def test_writes_and_reads_go_on_meanwhile(etcd: Etcd, tmp_path: Path) -> None:
    with ThreadPoolExecutor(16) as pool:  # so that the puts share syncs
        list(pool.map(lambda number: etcd.put(b"key-%05d" % number, bytes(6000)), range(4_000)))
    assert any(is_served_during_a_copy(etcd, tmp_path, b"meanwhile-%d/" % number) for number in range(20))
    defragment(etcd)
    before = database_hash(etcd)
    etcd.restart()
    assert database_hash(etcd) == before


def test_the_health_service_says_so_where_the_gate_is_open(tmp_path: Path) -> None:
    server = Etcd(tmp_path / "ours", feature_gates="StopGRPCServiceOnDefrag=true")
    try:
        watch = server.channel.unary_stream(
            "/grpc.health.v1.Health/Watch",
            request_serializer=HealthCheckRequest.SerializeToString,
            response_deserializer=HealthCheckResponse.FromString,
        )(HealthCheckRequest(), timeout=30)
        told = [next(watch).status]
        defragment(server)
        told += [next(watch).status, next(watch).status]
        serving, stopped = HealthCheckResponse.SERVING, HealthCheckResponse.NOT_SERVING
        assert told == [serving, stopped, serving]
        server.stop()  # so that all its lines have been read
    finally:
        server.close()
    changes = lines(server, "grpc service status changed")
    assert (changes[1]["status"], changes[1]["reason"]) == ("NOT_SERVING", "defrag is active")


@pytest.mark.parametrize(("threshold", "is_done"), [(1, True), (1000, False)])
def test_a_start_defragments_from_a_threshold_on(etcd: Etcd, threshold: int, is_done: bool) -> None:
    fill(etcd, 400)
    before, hashed = status(etcd).dbSize, database_hash(etcd)
    etcd.flags["bootstrap-defrag-threshold-megabytes"] = str(threshold)
    etcd.restart()
    assert bool(lines(etcd, "finished defragmenting directory")) == is_done
    assert bool(lines(etcd, "Skipping defragmentation")) != is_done
    assert (status(etcd).dbSize < before / 2) == is_done
    assert database_hash(etcd) == hashed


def test_a_first_start_says_that_it_skips_defragmentation_as_in_etcd(mainetcd: Path, tmp_path: Path) -> None:
    flags = {"bootstrap_defrag_threshold_megabytes": 1}
    with (
        closing(Etcd(tmp_path / "ours", **flags)) as ours,
        closing(RealEtcd(mainetcd, tmp_path / "go", **flags)) as theirs,
    ):
        [our_line], [their_line] = (lines(each, "Skipping defragmentation") for each in (ours, theirs))
    assert list(our_line) == list(their_line)


def test_what_a_crash_left_of_a_copy_is_cleared_away(etcd: Etcd, tmp_path: Path) -> None:
    etcd.stop()
    snap = next((tmp_path / "ours").rglob("snap"))
    for name in ("db.tmp.1", "db.tmp.1.sum", "db.tmp.123456"):
        (snap / name).write_bytes(b"half")
    etcd.restart()
    assert not list(snap.glob("db.tmp*"))
