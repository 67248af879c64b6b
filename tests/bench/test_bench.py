"""The benchmark's arithmetic and its texts; what needs servers is the benchmark itself."""

import os
import re
import socket
import subprocess
import time
import zlib
from contextlib import ExitStack, closing
from dataclasses import replace
from itertools import chain
from pathlib import Path

import pytest

from bench import plot, waits
from bench.__main__ import _names
from bench.cluster import Cluster, Member
from bench.databases import write_objects
from bench.kubernetes import RENEWAL, UPDATES, Outcome, headline, without_stall
from bench.load import LoadFailed, Sample, parse_result, run
from bench.machine import parse_cpu_model
from bench.outages import LEASE_NOT_FOUND, Call, Record, client_figures, cluster_figures
from bench.pages import figure, median_and_range, write_page, write_rounds
from bench.process import (
    MAIN_THREAD,
    WIRE_THREAD,
    busiest,
    exact_cpu_seconds,
    parse_anonymous_bytes,
    parse_cpu_ticks,
)
from bench.programs import Programs, pyetcd_version
from bench.relays import HOST, Relays
from bench.report import as_markdown, as_rounds
from bench.results import Comparison
from bench.servers import GO, PYETCD
from bench.workloads import CLUSTERS, CPU, ELECT, ELECTION, MEMORY, THROUGHPUT


def sample(ops: int, seconds: float, cpu: float, p50: float = 100.0, errors: int = 0) -> Sample:
    return Sample(ops, seconds, p50, 2 * p50, cpu, errors, 0.0)


def puts() -> Comparison:
    """Three rounds, the middle ones 1,000/s at 50 us for Go and 2,000/s at 30 us for pyetcd."""
    comparison = Comparison("put-64", "put, 64 clients")
    for kind, rate, cpu in ((GO, 1000, 0.05), (PYETCD, 2000, 0.06)):
        comparison.note_sample(kind, sample(rate, 1.0, cpu))
        comparison.note_sample(kind, sample(rate * 10, 1.0, cpu))
        comparison.note_sample(kind, sample(rate // 10, 1.0, cpu))
    return comparison


def report(comparison: Comparison) -> str:
    return as_markdown([comparison], cores=2)


def test_cpu_time_is_read_past_a_name_with_blanks_and_parentheses() -> None:
    stat = "42 (a (b) c) S 1 42 42 0 -1 4194304 100 0 0 0 731 169 5 6 20 0 4 0 100 1000 10"
    assert parse_cpu_ticks(stat) == 731 + 169


def test_the_exact_cpu_time_is_that_of_the_process_s_own_clock() -> None:
    assert time.process_time() <= exact_cpu_seconds(os.getpid()) <= time.process_time()


def test_anonymous_memory_is_not_the_whole_resident_set() -> None:
    status = "Name:\tetcd\nVmRSS:\t  900 kB\nRssAnon:\t  300 kB\nRssFile:\t  600 kB\n"
    assert parse_anonymous_bytes(status) == 300 * 1024
    with pytest.raises(ValueError, match="no RssAnon"):
        parse_anonymous_bytes("Name:\tkthreadd\n")


def test_the_processor_has_the_name_the_kernel_gives_it() -> None:
    assert parse_cpu_model("processor\t: 0\nmodel name\t: Some CPU @ 2 GHz\nmodel name\t: other\n") == (
        "Some CPU @ 2 GHz"
    )
    assert parse_cpu_model("Features : fp asimd\n") == ""


def test_a_load_s_line_becomes_throughput_and_cost_per_operation() -> None:
    line = (
        '{"workload":"put","clients":64,"ops":500,"seconds":2,"p50_us":7.5,"p99_us":9,"max_us":10,"errors":1}'
    )
    seen = parse_result(line, cpu=0.01)
    assert (seen.throughput, seen.cpu_us_per_op, seen.p50_us, seen.errors) == (250, 20, 7.5, 1)


def test_a_load_that_exceeds_its_time_limit_fails(tmp_path) -> None:
    endless = tmp_path / "load"
    endless.write_text("#!/bin/sh\nexec sleep infinity\n")
    endless.chmod(0o755)
    programs = Programs(Path("goetcd"), Path("etcd"), endless, "go1")
    with pytest.raises(LoadFailed, match="put against go: -9"):
        run(programs, Cluster(GO, programs, 0), "put", lambda: None, 0.1)


def test_the_members_get_equal_databases_that_cannot_be_compressed(tmp_path) -> None:
    for name in ("one", "other"):
        write_objects(tmp_path / name, 100, 10_000)
    data = (tmp_path / "one").read_bytes()
    assert data == (tmp_path / "other").read_bytes()
    assert len(zlib.compress(data)) > 100 * 10_000


def test_only_what_both_servers_were_measured_for_is_compared() -> None:
    comparison = Comparison("memory", "memory")
    comparison.note(GO, MEMORY, 100.0)
    assert comparison.metrics == []


def test_the_report_has_the_medians_their_ranges_and_their_ratio() -> None:
    throughput = "1,000 (100–10,000) | 2,000 (200–20,000) | 2.00×"
    cpu = "50.0 (5.00–500) | 30.0 (3.00–300) | 0.60×"
    assert f"| put, 64 clients | {throughput} | {cpu} |" in report(puts())


def test_the_report_shows_the_busiest_loop_and_wire() -> None:
    before = {(MAIN_THREAD, 1): 5.0, (WIRE_THREAD, 2): 9.0}
    after = {(MAIN_THREAD, 1): 5.5, (WIRE_THREAD, 2): 9.125, (WIRE_THREAD, 3): 0.25}
    comparison = puts()
    comparison.note_sample(PYETCD, replace(sample(100_000, 1, 1), busiest_seconds=busiest(before, after)))
    assert "| put, 64 clients | 5.00 | 2.50 |" in report(comparison)


@pytest.mark.parametrize(
    ("load_seconds", "row"),
    [
        (0.2, "| put | 200 | 100 | 100 | 600 | 3.33× | 0.10× |"),  # 500 µs shrink to 300
        (1.4, "| put | 200 | 100 | 700 | 0.00 | 2.50× | 0.10× |"),  # 800 µs remain for two cores
    ],
)
def test_the_report_bounds_what_faster_code_could_gain(load_seconds: float, row: str) -> None:
    comparison = Comparison("put-1", "put")
    comparison.note_sample(GO, sample(1000, 1.0, 1.0))
    threads = {MAIN_THREAD: 0.4, WIRE_THREAD: 0.2}
    shares = {"busiest_seconds": threads, "kernel_seconds": 0.2, "load_seconds": load_seconds}
    comparison.note_sample(PYETCD, replace(sample(2000, 1.0, 0.6), **shares))
    assert row in report(comparison).splitlines()


def test_the_report_counts_operations_that_failed() -> None:
    comparison = puts()
    comparison.note_sample(PYETCD, sample(10, 1.0, 0.1, errors=7))
    assert "Failed operations in put, 64 clients: Go 0, pyetcd 7." in report(comparison)


def test_a_plot_reads_the_rounds_that_a_benchmark_wrote(tmp_path) -> None:
    write_rounds(tmp_path / "page.md", as_rounds([puts()]))
    faster, cheaper = (plot.Row("", "page", f"put-64: {metric}") for metric in (THROUGHPUT, CPU))
    assert plot.read(tmp_path, faster) == {GO: (1000, 100, 10_000), PYETCD: (2000, 200, 20_000)}
    assert plot.advantage(faster, plot.read(tmp_path, faster)) == (2, 0.02, 200)
    assert plot.advantage(cheaper, plot.read(tmp_path, cheaper)) == (50 / 30, 5 / 300, 500 / 3)


def test_a_plot_without_its_results_names_the_command_that_measures_them(tmp_path) -> None:
    with pytest.raises(SystemExit, match="Run `make bench-headline`"):
        plot.draw(tmp_path, tmp_path)


def test_the_same_results_give_the_same_plots(tmp_path) -> None:
    rows = list(chain(plot.RATIOS, *plot.PANELS.values()))
    rounds = {row.measure: {GO: [1000, 1234, 2000], PYETCD: [2468]} for row in rows}
    for row in rows:
        write_rounds(tmp_path / row.page, rounds)
    plot.draw(tmp_path, tmp_path / "first")
    plot.draw(tmp_path, tmp_path / "second")
    for name, label in (("headline.svg", ">1,234<"), ("ratios.svg", ">2.0×<")):
        picture = (tmp_path / "first" / name).read_text()
        assert label in picture
        assert picture == (tmp_path / "second" / name).read_text()


def test_a_page_records_its_version_and_its_command(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("sys.orig_argv", ["/some/python3", "-m", "bench.latency", "--rounds", "7"])
    page = tmp_path / "new" / "page.md"
    write_page(page, None, "Title")
    assert pyetcd_version() in page.read_text()
    assert "    python -m bench.latency --rounds 7\n" in page.read_text()


def test_changed_code_is_told_with_the_commit_but_new_results_are_not(tmp_path) -> None:
    git = ["git", "-C", tmp_path, "-c", "user.name=test", "-c", "user.email=test@example.com"]
    subprocess.run([*git, "init"], check=True)
    subprocess.run([*git, "commit", "--allow-empty", "--no-gpg-sign", "--message=first"], check=True)
    write_page(tmp_path / "bench" / "results" / "page.md", None, "Title")
    assert re.search(r"\([0-9a-f]+\)$", pyetcd_version(tmp_path))
    (tmp_path / "bench" / "new.py").touch()
    assert pyetcd_version(tmp_path).endswith("with uncommitted changes)")


def test_figures_have_three_significant_digits() -> None:
    assert [figure(value) for value in (12345.6, 99.96, 12.34, 1.234)] == ["12,346", "100.0", "12.3", "1.23"]


def test_a_group_of_workloads_can_be_chosen_by_its_name() -> None:
    assert _names("put-1,clusters") == ("put-1", *CLUSTERS)


def test_a_cluster_s_election_is_reported() -> None:
    comparison = Comparison(ELECT, "a new leader")
    comparison.note(GO, ELECTION, 1.5)
    comparison.note(PYETCD, ELECTION, 1.2)
    assert "| a new leader | until another leads, s | 1.50 | 1.20 | 0.80× |" in report(comparison)


def test_the_members_of_a_cluster_know_each_other_and_cost_together(monkeypatch) -> None:
    programs = Programs(Path("goetcd"), Path("etcd"), Path("load"), "go1")
    cluster = Cluster(GO, programs, 3)
    commands = [member._command() for member in cluster.members]
    assert all(command[0] == "etcd" for command in commands)
    [initial] = {flag for command in commands for flag in command if flag.startswith("--initial-cluster=")}
    assert all(f"{member.name}={member.peer_url}" in initial for member in cluster.members)
    assert cluster.endpoint.count(",") == 2
    monkeypatch.setattr(Member, "cpu_seconds", lambda member: 0.5)
    assert cluster.cpu_seconds() == 1.5
    cluster.discard()


def test_each_kind_of_server_takes_its_own_turn_on_the_large_database(monkeypatch) -> None:
    started = []
    monkeypatch.setattr(waits, "_warm", lambda path: None)
    monkeypatch.setattr(Member, "begin", lambda member: started.append(member._command()[0]))
    monkeypatch.setattr(Member, "wait_healthy", lambda member: 0.0)
    programs = Programs(Path("goetcd"), Path("go/etcd"), Path("load"), "go1", Path("ours"))
    with ExitStack() as stack:
        steps = waits.Steps(programs, 0, stack)
        next(steps.of(PYETCD))
        next(steps.of(GO))
    assert started == ["ours/etcd", "go/etcd"]


def test_only_known_workloads_can_be_chosen() -> None:
    assert _names("put-1, page") == ("put-1", "page")
    with pytest.raises(Exception, match="unknown: nonsense"):
        _names("put-1,nonsense")


def test_the_headline_has_the_median_and_the_range_of_each_server_s_runs() -> None:
    def outcome(case: str, kind: str, renewal_ms: float, failed: int, cpu: float, mib: int) -> Outcome:
        parts = {name: Sample(1, 10.0, 0.0, 20_000.0, 0.0, 0, 0.0) for name in UPDATES}
        parts[RENEWAL] = Sample(1, 10.0, 0.0, renewal_ms * 1000, 0.0, 0, 0.0)
        return Outcome(3, case, kind, Sample(3, 10.0, 0, 0, cpu, failed, 0, parts=parts), None, 0, mib << 20)

    runs = [
        outcome("quiet", PYETCD, 5, 0, 4.0, 100),
        outcome("quiet", PYETCD, 7, 1, 3.0, 120),
        outcome("quiet", PYETCD, 900, 5, 9.0, 500),
        outcome("quiet", GO, 90, 0, 8.0, 250),
    ]
    assert [row[2:] for row in headline(runs)] == [
        [GO, "0.00", "90.0", "0", "0.80", "250", ""],
        [PYETCD, "0.00", "20.0 (20.0–900)", "1 (0–5)", "0.40 (0.30–0.90)", "120 (100–500)", ""],
    ]
    lists = [replace(run, case="lists", greedy=sample(8_000_000, 2.0, 0.0)) for run in runs]
    assert [row[-1] for row in headline(runs + lists)] == ["", "", "4.00", "4.00"]


def test_a_relay_passes_on_all_bytes_and_then_the_end_of_a_connection() -> None:
    with socket.create_server((HOST, 0)) as listener:
        port = listener.getsockname()[1]
        with closing(Relays([port], 0.01)) as relays:
            with socket.create_connection((HOST, relays.ports[port])) as near:
                near.sendall(b"one, ")
                near.sendall(b"two")
            with listener.accept()[0] as far:
                assert far.recv(100, socket.MSG_WAITALL) == b"one, two"


@pytest.mark.parametrize(("stalls", "kept"), [([0], 0), ([17, 0], 0), ([3, 1, 2], 1)])
def test_a_run_in_which_the_disk_stalled_is_repeated(stalls: list[int], kept: int) -> None:
    attempts = (Outcome(3, "quiet", GO, None, None, 0, 0, count) for count in stalls)
    assert without_stall(attempts.__next__).slow_syncs == kept
    assert list(attempts) == []


def test_an_outage_that_never_ends_counts_until_the_end_of_the_load() -> None:
    puts = [Call("others", "put", key, 0.5, 1.0, "") for key in ("once", "twice", "lost")]
    failed = Call("others", "put", "failed", 1.0, 6.0, "timed out")
    record = Record([*puts, failed], events=[-9.0, 1.0], watch_ended=4.0, versions={"once": 1, "twice": 2})
    assert cluster_figures(record, 8.0) == {
        "pause of writes, s": 7.0,
        "lost puts": 1,
        "puts applied twice": 1,
        "watch silent, s": 3.0,
        "watches ended": 1,
    }


def test_a_group_s_calls_count_if_they_end_after_the_fault() -> None:
    calls = [
        Call("all", "get", "", -2.0, -1.0, ""),
        Call("all", "get", "", -0.25, 0.25, ""),
        Call("all", "renewal", "7", 3.0, 5.0, LEASE_NOT_FOUND),
        Call("all", "renewal", "7", 6.0, 6.0, LEASE_NOT_FOUND),
        Call("victim", "renewal", "8", 6.0, 6.0, LEASE_NOT_FOUND),
    ]
    assert client_figures(Record(calls, [], 8.0, {}), "all") == {
        "calls": 3,
        "late calls": 1,
        "failed": 2,
        "failed late": 1,
        "failed renewals": 2,
        "lost leases": 1,
        "slow": 1,
        "slow late": 0,
        "slowest, s": 0.5,
    }


def test_a_slow_call_is_late_by_when_it_began() -> None:
    calls = [Call("victim", "get", "", began, began + 1.0, "") for began in (14.5, 15.0)]
    figures = client_figures(Record(calls, [], 25.0, {}), "victim", late_seconds=15.0)
    assert (figures["slow"], figures["slow late"], figures["late calls"]) == (2, 1, 1)


def test_a_range_is_shown_only_if_the_rounds_differ() -> None:
    assert median_and_range([0, 0]) == "0"
    assert median_and_range([3, 1.004, 1.256]) == "1.26 (1.00–3)"
