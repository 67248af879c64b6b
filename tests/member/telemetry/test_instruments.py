"""What a member does shows in its metrics."""

from __future__ import annotations

import asyncio
import gc
import os
from pathlib import Path
from types import SimpleNamespace

import pytest
from prometheus_client.parser import text_string_to_metric_families

from pyetcd.base.metrics import Registry
from pyetcd.member.applying.quota import DEFAULT_BYTES
from pyetcd.member.instruments import instrument
from pyetcd.member.member import Member
from pyetcd.member.memory import MemoryParts
from pyetcd.member.peer.counters import Counters
from pyetcd.member.telemetry.metrics import MemberMetrics
from pyetcd.proto.rpc_pb2 import CompactionRequest, LeaseGrantRequest, PutRequest
from pyetcd.server.port.process_metrics import Pauses, ProcessMetrics
from pyetcd.store.storage.files import OsFiles, Volume
from tests.member.driven_members import Log, fed
from tests.member.member_seams import UnsyncedFiles
from tests.member.virtual_time import run, stand_still
from tests.member.whole_members import ask, configured, put, serving, voting
from tests.support.counted_work import Work
from tests.support.log_lines import warnings
from tests.support.metrics import exposed


def instrumented(member: Member) -> Registry:
    registry, clock = Registry(), asyncio.get_running_loop().time
    member.transport.counters = {}  # the harness's transport counts nothing
    instrument(
        MemberMetrics(registry), member, SimpleNamespace(sync_seconds=list, write_seconds=list), clock, clock
    )
    return registry


def value(registry: Registry, name: str) -> float:
    """The sum of the samples with this name."""
    families = text_string_to_metric_families(exposed(registry).decode())
    return sum(sample.value for family in families for sample in family.samples if sample.name == name)


def test_gathering_makes_no_call_for_a_histogram_without_samples(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            metrics, clock = MemberMetrics(Registry()), asyncio.get_running_loop().time
            member.transport.counters = {2: Counters(), 3: Counters()}
            instrument(metrics, member, SimpleNamespace(sync_seconds=list, write_seconds=list), clock, clock)
            counted = Work()
            with counted.step():
                metrics.gather()
            assert counted.calls <= 10

    run(work())


def test_each_sync_above_a_second_is_logged(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    async def work() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            metrics, clock = MemberMetrics(Registry()), asyncio.get_running_loop().time
            member.transport.counters = {}
            log = SimpleNamespace(sync_seconds=lambda: [0.01, 1.5, 1.0, 3.0], write_seconds=lambda: [2.0])
            instrument(metrics, member, log, clock, clock)
            metrics.gather()

    run(work())
    assert warnings(capfd, "slow fdatasync") == [
        {"took": "1.5s", "expected-duration": "1s"},
        {"took": "3s", "expected-duration": "1s"},
    ]


def test_the_gauges_follow_the_free_space(tmp_path: Path) -> None:
    class Filling(UnsyncedFiles):
        free_bytes = 10**9

        def volume(self, path: str) -> Volume:
            return Volume(2, 7) if path.endswith("wal") else Volume(1, self.free_bytes)

    async def work() -> None:
        files = Filling()
        async with serving(configured(tmp_path), files) as member:
            registry = instrumented(member)
            await asyncio.sleep(6)
            assert value(registry, "pyetcd_defrag_missing_bytes") == 0
            files.free_bytes = 1000
            await asyncio.sleep(6)
            assert value(registry, "pyetcd_defrag_missing_bytes") == member.backend.size_in_use_bytes - 1000
            assert b'pyetcd_disk_free_bytes{directory="data"} 1000\n' in exposed(registry)
            assert b'pyetcd_disk_free_bytes{directory="wal"} 7\n' in exposed(registry)

    run(work())


def test_leases_hashes_and_compactions_are_counted(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            registry = instrumented(member)
            await ask(member, LeaseGrantRequest(ID=7, TTL=60))
            await ask(member, CompactionRequest(revision=await put(member, b"key", b"value")))
            await member.store.compacted()
            await member.upkeep.hash_kv(0)
            for name in (
                "etcd_debugging_lease_granted_total",
                "etcd_mvcc_hash_rev_duration_seconds_count",
                "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds_count",
                "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count",
            ):
                assert value(registry, name) == 1, name

    run(work())


def test_a_hash_of_the_database_is_timed_from_its_start(tmp_path: Path) -> None:
    async def work() -> None:
        await asyncio.sleep(100)
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            registry = instrumented(member)
            await member.upkeep.hash()
            assert value(registry, "etcd_mvcc_hash_duration_seconds_count") == 1
            assert 0 <= value(registry, "etcd_mvcc_hash_duration_seconds_sum") < 1

    run(work())


@pytest.mark.parametrize(("setting", "shown"), [(0, DEFAULT_BYTES), (1 << 24, 1 << 24)])
def test_the_quota_is_the_configured_one_or_the_default(tmp_path: Path, setting: int, shown: int) -> None:
    async def work() -> None:
        async with serving(configured(tmp_path, quota_backend_bytes=setting), UnsyncedFiles()) as member:
            assert value(instrumented(member), "etcd_server_quota_backend_bytes") == shown

    run(work())


def test_a_late_heartbeat_counts_once_for_each_other_member(tmp_path: Path) -> None:
    async def work() -> None:
        async with voting(tmp_path) as voters:
            registry = instrumented(await voters.led())
            stand_still(0.3)
            await asyncio.sleep(0.1)
            assert value(registry, "etcd_server_heartbeat_send_failures_total") == 2

    run(work())


def test_a_range_that_waited_counts_from_its_request_and_is_read_from_its_start(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            registry = instrumented(member)
            before = value(registry, "etcd_server_request_duration_seconds_sum")
            member.times.waited(1.0, 4.0, 6.0)
            assert value(registry, "etcd_server_request_duration_seconds_sum") - before == 5
            assert value(registry, "etcd_server_range_duration_seconds_sum") == 2

    run(work())


def test_a_snapshot_shows_while_it_is_applied_and_its_saving_is_timed_from_its_start(tmp_path: Path) -> None:
    applying = "etcd_server_snapshot_apply_in_progress_total"

    async def work() -> None:
        log, shown = Log(), []
        log.ask(PutRequest(key=b"key"))
        async with fed(tmp_path / "ahead", log) as ahead:
            await ahead.feed()
            snapshot, database = await ahead.snapshot()
        await asyncio.sleep(100)
        async with fed(tmp_path / "behind", log) as behind:
            registry = instrumented(behind.member)
            behind.member.store.watch(print, print, lambda: shown.append(value(registry, applying)))
            await behind.install(snapshot, database)
            await asyncio.sleep(0.1)
            assert [*shown, value(registry, applying)] == [1, 0]
            assert value(registry, "etcd_snap_db_save_total_duration_seconds_count") == 1
            assert value(registry, "etcd_snap_db_save_total_duration_seconds_sum") < 1

    run(work())


def test_a_write_moves_from_the_requests_into_the_log_and_the_caches(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            parts = MemoryParts(member, lambda: (0, 0))

            def megabytes() -> dict[str, int]:
                return {part: size >> 20 for part, size in parts.sizes().items() if size >> 20}

            putting = asyncio.create_task(put(member, b"key", bytes(1 << 20)))
            await asyncio.sleep(0)
            assert "requests" in megabytes()
            await putting
            assert megabytes() == {"log": 1, "caches": 1}

    run(work())


def test_the_quantiles_of_collections_are_those_of_their_pauses() -> None:
    times = iter([0.0, 3.0, 10.0, 11.0, 20.0, 22.0])
    gc.disable()
    pauses = Pauses("pauses", "", lambda: next(times), lambda: 0.0)
    try:
        for _ in range(3):
            gc.collect(0)
    finally:
        pauses.close()
        gc.enable()
    lines = dict(line.split() for line in pauses.lines())
    assert [lines[f'pauses{{quantile="{each}"}}'] for each in ("0", "0.5", "1")] == ["1", "2", "3"]
    assert (lines["pauses_sum"], lines["pauses_count"]) == ("6", "3")


def test_the_processor_time_is_that_of_user_and_system(monkeypatch: pytest.MonkeyPatch) -> None:
    registry = Registry()
    ProcessMetrics(registry, OsFiles(), float, float).close()
    monkeypatch.setattr(os, "times", lambda: os.times_result((3.0, 2.0, 10.0, 20.0, 40.0)))
    assert value(registry, "process_cpu_seconds_total") == 5


@pytest.mark.parametrize(("in_ram_kb", "idle_bytes"), [(3, 1024), (5, 0)])
def test_idle_memory_is_never_negative(tmp_path: Path, in_ram_kb: int, idle_bytes: int) -> None:
    """Anonymous memory includes the stack, which the data segment does not."""
    (tmp_path / "proc/self/net").mkdir(parents=True)
    for name, text in {
        "status": f"VmData: 4 kB\nRssAnon: {in_ram_kb} kB\n",
        "stat": "",
        "net/dev": "",
    }.items():
        (tmp_path / "proc/self" / name).write_text(text)

    class OwnProc(OsFiles):
        def exists(self, path: str) -> bool:
            return super().exists(f"{tmp_path}{path}")

        def open(self, path: str, **how: bool) -> int:
            return super().open(f"{tmp_path}{path}", **how)

    registry = Registry()
    ProcessMetrics(registry, OwnProc(), float, float).close()
    assert value(registry, "go_memstats_heap_idle_bytes") == idle_bytes


def test_the_memory_of_the_process_is_read_where_the_system_tells_it() -> None:
    registry = Registry()
    ProcessMetrics(registry, OsFiles(), float, float).close()
    assert (value(registry, "go_memstats_heap_sys_bytes") > 1 << 20) == Path("/proc/self/status").exists()


@pytest.mark.parametrize("error", [FileNotFoundError, PermissionError])
@pytest.mark.parametrize(
    ("hidden", "metric"),
    [
        ("stat", "go_threads"),
        ("status", "go_memstats_alloc_bytes"),
        ("net/dev", "process_network_receive_bytes_total"),
    ],
)
def test_a_sandbox_may_hide_each_file_of_proc(hidden: str, metric: str, error: type[OSError]) -> None:
    class Sandboxed(OsFiles):
        def open(self, path: str, **how: bool) -> int:
            if path == f"/proc/self/{hidden}":
                raise error(path)
            return super().open(path, **how)

    registry = Registry()
    ProcessMetrics(registry, Sandboxed(), float, float).close()
    assert value(registry, metric) == 0


def test_what_cannot_be_measured_is_0_so_that_sums_over_members_work() -> None:
    class WithoutProc(OsFiles):
        def open(self, path: str, **how: bool) -> int:
            raise FileNotFoundError(path)

        def listdir(self, path: str) -> list[str]:
            raise FileNotFoundError(path)

    registry = Registry()
    ProcessMetrics(registry, WithoutProc(), float, float).close()
    for name in ("go_memstats_alloc_bytes_total", "go_memstats_heap_idle_bytes", "go_threads", "os_fd_used"):
        assert f"\n{name} 0\n" in exposed(registry).decode()
    assert b"NaN" not in exposed(registry)
