"""`pyetcd.embed`: a whole member in the process of the test."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import resource
import socket
import subprocess
import sys
import threading
import urllib.request
from contextlib import suppress
from pathlib import Path

import grpc
import pytest

from pyetcd import OutcomeUnknown, embed, testing
from pyetcd.proto.rpc_pb2 import PutRequest, PutResponse, RangeRequest, RangeResponse
from tests.support.ports import free_port

SECONDS = 60


def put(member: embed.Member, key: bytes, value: bytes) -> int:
    with grpc.insecure_channel(member.endpoint) as channel:
        call = channel.unary_unary(
            "/etcdserverpb.KV/Put", PutRequest.SerializeToString, PutResponse.FromString
        )
        return call(PutRequest(key=key, value=value), timeout=SECONDS).header.revision


def value_of(member: embed.Member, key: bytes) -> bytes | None:
    with grpc.insecure_channel(member.endpoint) as channel:
        call = channel.unary_unary(
            "/etcdserverpb.KV/Range", RangeRequest.SerializeToString, RangeResponse.FromString
        )
        found = call(RangeRequest(key=key), timeout=SECONDS).kvs
        return found[0].value if found else None


def accepts(endpoint: str) -> bool:
    host, _, port = endpoint.partition(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


def test_a_member_serves_inside_a_block_and_is_gone_after_it(tmp_path: Path) -> None:
    threads = set(threading.enumerate())
    with embed.Member(tmp_path / "data") as member:
        assert put(member, b"k", b"v") == 2
        assert value_of(member, b"k") == b"v"
        assert member.running
    assert not member.running
    assert member.failure is None
    assert not accepts(member.endpoint)
    assert set(threading.enumerate()) <= threads


def test_a_stopped_member_starts_again_with_its_data_at_the_same_url(tmp_path: Path) -> None:
    member = embed.Member(tmp_path / "data").start()
    put(member, b"k", b"v")
    url = member.client_url
    member.stop()
    with member:
        assert member.client_url == url
        assert value_of(member, b"k") == b"v"


def test_two_members_of_one_process_form_a_cluster(tmp_path: Path) -> None:
    urls = {name: f"http://127.0.0.1:{free_port()}" for name in ("a", "b")}
    cluster = ",".join(f"{name}={url}" for name, url in urls.items())
    one, two = (
        embed.Member(
            tmp_path / name, name=name, listen_peer_urls=url, initial_cluster=cluster, unsafe_no_fsync=True
        )
        for name, url in urls.items()
    )
    starting = threading.Thread(target=one.start)
    starting.start()
    with two:
        starting.join(SECONDS)
        try:
            with one.client(timeout=60) as writer, two.client(timeout=60) as reader:
                while not writer.exists("k"):
                    with suppress(OutcomeUnknown):  # a stall of the test machine can cause an election
                        writer.put("k", "v")
                assert reader.get_text("k", None) == "v"
        finally:
            one.stop()


def test_a_program_with_a_loop_of_its_own_goes_on_while_a_member_starts_and_stops(tmp_path: Path) -> None:
    turns: set[str] = set()

    async def program() -> None:
        loop = asyncio.get_running_loop()

        def wait_for_a_turn(step: str) -> None:
            turns.add(asyncio.run_coroutine_threadsafe(asyncio.sleep(0, step), loop).result(SECONDS))

        class Waiting(embed.Member):
            def start(self) -> embed.Member:
                wait_for_a_turn("start")
                return super().start()

            def stop(self) -> None:
                wait_for_a_turn("stop")
                super().stop()

        async with Waiting(tmp_path / "data") as member:
            assert await asyncio.to_thread(put, member, b"k", b"v") == 2

    asyncio.run(program())
    assert turns == {"start", "stop"}


def test_flags_are_those_of_the_executable(tmp_path: Path) -> None:
    with embed.Member(tmp_path / "data", max_txn_ops=1, enable_grpc_gateway=False, name="a") as member:
        with (
            pytest.raises(urllib.error.HTTPError) as refused,
            urllib.request.urlopen(f"{member.client_url}/v3/kv/range", b"{}", timeout=SECONDS),
        ):
            pass
        assert refused.value.code == 404
        with urllib.request.urlopen(f"{member.client_url}/health", timeout=SECONDS) as answer:
            assert json.load(answer)["health"] == "true"


@pytest.mark.parametrize(
    ("flags", "text"),
    [
        ({"nope": 1}, "flag provided but not defined: -nope"),
        ({"max_wals": "x"}, 'invalid value "x" for flag -max-wals: parse error'),
        ({"heartbeat_interval": 1000}, "--election-timeout[1000ms] should be at least as 5 times as"),
        ({"listen_client_urls": "https://127.0.0.1:1"}, "TLS key/cert"),
    ],
)
def test_settings_that_make_no_sense_are_refused_in_etcds_words(
    tmp_path: Path, flags: dict[str, embed.Setting], text: str
) -> None:
    with pytest.raises(embed.StartFailed) as refused:
        embed.Member(tmp_path / "data", **flags).start()
    assert text in str(refused.value)


def test_a_port_that_was_asked_for_and_is_taken_is_an_error(tmp_path: Path) -> None:
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        other.listen()
        url = f"http://127.0.0.1:{other.getsockname()[1]}"
        member = embed.Member(
            tmp_path / "data", listen_client_urls=url, listen_peer_urls=f"http://127.0.0.1:{free_port()}"
        )
        with pytest.raises(embed.StartFailed, match="address already in use"):
            member.start()
        assert not member.running


def test_a_member_that_waits_for_others_gives_up_in_time_and_leaves_no_thread(tmp_path: Path) -> None:
    alone, other = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    threads = set(threading.enumerate())
    member = embed.Member(
        tmp_path / "data", name="a", listen_peer_urls=alone, initial_cluster=f"a={alone},b={other}"
    )
    with pytest.raises(TimeoutError, match="does not serve"):
        member.start(timeout_seconds=1)
    assert not member.running
    assert set(threading.enumerate()) <= threads


def test_log_lines_are_records_of_the_logger_pyetcd(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO, logger="pyetcd"), embed.Member(tmp_path / "data"):
        pass
    messages = [json.loads(record.getMessage())["msg"] for record in caplog.records]
    assert "ready to serve client requests" in messages
    assert messages[-1] == "closed etcd server"


def test_the_host_programs_descriptor_limit_is_left_unchanged(tmp_path: Path) -> None:
    before = soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    lower = min(soft, hard if hard >= 0 else soft) - 1
    resource.setrlimit(resource.RLIMIT_NOFILE, (lower, hard))
    try:
        with embed.Member(tmp_path / "data"):
            assert resource.getrlimit(resource.RLIMIT_NOFILE) == (lower, hard)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, before)


def pair(directory: Path, **flags_of_second: embed.Setting) -> list[embed.Member]:
    urls = {name: f"http://127.0.0.1:{free_port()}" for name in ("a", "b")}
    cluster = ",".join(f"{name}={url}" for name, url in urls.items())
    return [
        embed.Member(directory / name, name=name, listen_peer_urls=url, initial_cluster=cluster, **flags)
        for (name, url), flags in zip(urls.items(), ({}, flags_of_second), strict=True)
    ]


def test_members_that_start_together_all_stop_if_one_fails(tmp_path: Path) -> None:
    members = pair(tmp_path, auth_token="nonsense")
    with pytest.raises(embed.StartFailed, match="auth"), embed.together(*members):
        pass
    assert not any(member.running for member in members)


@pytest.mark.parametrize("seconds", [0, 0.3])
def test_a_cancelled_start_leaves_no_member(tmp_path: Path, seconds: float) -> None:
    member = pair(tmp_path)[0]

    async def program() -> None:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(seconds), member:
                pass
        assert not member.running

    asyncio.run(program())


def test_a_member_that_has_served_does_not_move_to_another_port(tmp_path: Path) -> None:
    with embed.Member(tmp_path / "data", listen_client_urls=f"http://127.0.0.1:{free_port()}") as member:
        peer_url, port = member.peer_url, int(member.endpoint.split(":")[1])
    with socket.create_server(("127.0.0.1", port)), pytest.raises(embed.StartFailed, match="in use"):
        member.start()
    assert member.peer_url == peer_url


def test_a_member_serves_without_the_calls_that_macos_lacks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("os.fdatasync", "os.posix_fadvise", "os.sched_getaffinity", "time.CLOCK_BOOTTIME"):
        monkeypatch.delattr(name)
    monkeypatch.setattr("sys.platform", "other")

    def without_proc(call):
        return lambda path, *rest, **options: call(
            f"/absent{path}" if str(path).startswith("/proc") else path, *rest, **options
        )

    for name in ("open", "stat"):
        monkeypatch.setattr(os, name, without_proc(getattr(os, name)))
    with embed.Member(tmp_path / "data") as member:
        assert put(member, b"k", b"v") == 2
        with urllib.request.urlopen(f"{member.client_url}/metrics", timeout=SECONDS) as answer:
            assert b"\nprocess_resident_memory_bytes 0\n" in answer.read()
    assert member.failure is None


@pytest.mark.parametrize("kind", [embed.Member, testing.Server])
@pytest.mark.parametrize(("wal_dir", "made"), [(None, ["data"]), ("log", ["data", "log"])])
def test_relative_paths_outlast_a_change_of_directory(
    kind: type[embed.Member],
    wal_dir: str | None,
    made: list[str],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    first, second = tmp_path / "first", tmp_path / "second"
    first.mkdir()
    second.mkdir()
    monkeypatch.chdir(first)
    with kind("data", wal_dir=wal_dir, unsafe_no_fsync=True) as member, member.client(timeout=60) as client:
        monkeypatch.chdir(second)
        client.put("k", "v")
        client.maintenance.defragment()
        member.stop()
        member.start()
        assert client.exists("k")
    assert (sorted(os.listdir(first)), os.listdir(second)) == (made, [])


def test_a_member_that_loses_its_directory_leaves_nothing_locked(tmp_path: Path) -> None:
    with embed.Member(tmp_path / "data", unsafe_no_fsync=True) as member, member.client(timeout=60) as client:
        client.put("k", "v")
        (tmp_path / "data").rename(tmp_path / "moved")
    with embed.Member(tmp_path / "moved") as member, member.client(timeout=60) as client:
        assert client.exists("k")


def test_a_program_that_makes_warnings_errors_stops_its_member_quietly(tmp_path: Path) -> None:
    program = "from pyetcd import embed\nwith embed.Member('data') as member: member.client().put('a', 'b')"
    command = [sys.executable, "-Werror::DeprecationWarning", "-c", program]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert "Warning" not in done.stderr
    assert "internal error" not in done.stderr
