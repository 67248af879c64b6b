"""Buckets that throttle, fail, reset connections, lose answers and fall silent."""

from __future__ import annotations

import subprocess
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import timedelta
from itertools import count, cycle
from pathlib import Path
from random import Random
from types import SimpleNamespace

import pytest

from pyetcd.server.archive import buckets, patience
from pyetcd.server.archive.errors import ArchiveError, Taken, Unavailable
from pyetcd.server.archive.objects import Objects, open_objects
from pyetcd.server.archive.stores import Directory
from tests.clusters.cluster import until
from tests.interop.servers import Etcd
from tests.server.archive.archive_tools import SECONDS, archived, report, restored_hash, tool
from tests.server.archive.bucket_servers import BucketServer, Scripted
from tests.server.archive.troubled_proxy import SILENCE, TROUBLES, TroubledProxy

KEY = bytes(range(32))
SLOW_DOWN = (503, b"<Error><Code>SlowDown</Code></Error>")


@pytest.fixture
def proxy(cloud: BucketServer) -> Iterator[TroubledProxy]:
    with TroubledProxy(cloud.url) as started:
        yield started


@pytest.fixture
def location(cloud: BucketServer, proxy: TroubledProxy) -> str:
    return cloud._replace(url=proxy.url).new_place()


@pytest.fixture
def pauses(monkeypatch: pytest.MonkeyPatch) -> list[float]:
    """Make a tool's pauses pass at once, on a clock of their own. The library makes none."""
    made: list[float] = []
    monkeypatch.setattr(patience, "time", SimpleNamespace(monotonic=lambda: sum(made), sleep=made.append))
    monkeypatch.setattr(buckets, "RETRIES", 0)
    return made


def first(trouble: str, times: int = 1) -> Callable[[str, str], str]:
    numbers = count()
    return lambda method, path: trouble if next(numbers) < times else ""


@pytest.mark.parametrize("trouble", TROUBLES)
def test_each_call_of_a_tool_outlasts_two_minutes_of_trouble(
    location: str, proxy: TroubledProxy, pauses: list[float], trouble: str
) -> None:
    objects = open_objects(location, waits=True)
    store = objects.store
    for call, expected in (
        (lambda: objects.create("a/b", b"header", b"body"), None),
        (lambda: objects.read("a/b"), (b"header", b"body")),
        (store.folders, ["a"]),
        (lambda: list(store.sizes("a")), ["a/b"]),
        (lambda: store.delete("a/b"), None),
    ):
        pauses.clear()
        proxy.trouble = lambda method, path: trouble if sum(pauses) < 120 else ""
        assert call() == expected
        has_no_answer_to_cut = trouble == "cut answer" and expected is None
        assert sum(pauses) >= 120 or has_no_answer_to_cut
    assert store.sizes("a") == {}


def test_a_silent_connection_is_replaced_and_a_tool_says_that_it_waits(
    location: str, proxy: TroubledProxy, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(buckets, "FIRST_TIMEOUT", timedelta(seconds=0.3))
    monkeypatch.setattr(patience, "SILENCE_SECONDS", 0.001)
    proxy.trouble = first(SILENCE)
    open_objects(location).create("a/b", b"header")
    proxy.trouble = first(SILENCE)
    assert open_objects(location, waits=True).read("a/b") == (b"header", b"")
    assert (
        "Waiting for the archive: the store has not finished the request to read a/b"
        in capsys.readouterr().err
    )
    monkeypatch.setattr(buckets, "REQUEST_TIMEOUT", timedelta(seconds=0.3))
    proxy.trouble = lambda method, path: SILENCE
    with pytest.raises(Unavailable, match="did not answer in time"):
        open_objects(location).read("a/b")


def test_a_tool_names_lasting_trouble_now_and_then_and_gives_up(
    server: Scripted, pauses: list[float], capsys: pytest.CaptureFixture[str]
) -> None:
    server.answers = [SLOW_DOWN]
    with pytest.raises(ArchiveError, match=r"^gave up after 300 seconds: cannot read .*: SlowDown$"):
        open_objects(server.location, waits=True).read("a")
    said = Counter(capsys.readouterr().err.splitlines())
    notice = f"Waiting for the archive: cannot read s3://backups/etcd/a at {server.url}: SlowDown"
    assert list(said) == [notice]
    assert 10 < said[notice] <= 31 < len(pauses)


def test_after_a_lasting_error_no_other_call_of_the_tool_waits(server: Scripted, pauses: list[float]) -> None:
    server.answers = [(403, b"<Code>AccessDenied</Code>"), SLOW_DOWN]
    objects = open_objects(server.location, waits=True)
    for name in "ab":
        with pytest.raises(ArchiveError, match="AccessDenied"):
            objects.read(name)
    assert not pauses


@pytest.mark.parametrize("key", [b"", KEY], ids=["plain", "encrypted"])
def test_a_write_whose_answer_was_lost_is_no_conflict_but_another_writer_s_is(
    location: str, proxy: TroubledProxy, key: bytes
) -> None:
    objects = Objects(open_objects(location).store, key)
    proxy.trouble = first("late error")
    objects.create("a/b", b"header", b"body")
    assert proxy.caused["late error"] == 1
    for body in (b"body", b"other"):
        proxy.trouble = first("late error")
        with pytest.raises(Taken):
            objects.create("a/b", b"header", body)
    assert objects.read("a/b") == (b"header", b"body")


@pytest.mark.parametrize("key", [b"", KEY], ids=["plain", "encrypted"])
def test_of_several_writers_of_the_same_content_exactly_one_wins(tmp_path: Path, key: bytes) -> None:
    objects = Objects(Directory(str(tmp_path), may_create=False), key)
    with ThreadPoolExecutor(8) as threads:
        writes = [threads.submit(objects.create, "a/b", b"header", b"body") for _ in range(8)]
    assert Counter(type(write.exception()) for write in writes) == {type(None): 1, Taken: 7}


def test_a_member_archives_and_is_restored_while_a_tenth_of_all_requests_fail(
    location: str, proxy: TroubledProxy, tmp_path: Path
) -> None:
    chance, troubles = Random(1), cycle(TROUBLES)
    proxy.trouble = lambda method, path: next(troubles) if chance.random() < 0.1 else ""
    (tmp_path / "key").write_text(KEY.hex())
    key = f"--archive-key-file={tmp_path / 'key'}"
    flags = {"archive_interval": "100ms", "archive_key_file": tmp_path / "key", "unsafe_no_fsync": "true"}
    with closing(Etcd(tmp_path, archive=location, **flags)) as etcd:
        etcdctl = ["etcdctl", f"--endpoints={etcd.client_url}", "--command-timeout=60s", "--dial-timeout=60s"]
        archived(etcd.client_url)
        for number in range(10):
            etcd.put(b"large%d" % number, bytes([number]) * 1_000_000)
        assert "Archived a base" in tool(*etcdctl, "archive", "base")
        revision, expected = etcd.put(b"key", b"good"), etcd.hash()
        archived(etcd.client_url, etcd.put(b"key", b"bad"))
        assert "Reverted 1 key" in tool(
            *etcdctl, "revert", "key", "--to-revision", revision, "--from", location, key
        )
        assert f"revision {revision}  put key" in tool(*etcdctl, "archive", "log", "key", key)
        until(lambda: set(TROUBLES) <= set(proxy.caused), "each trouble has occurred", SECONDS)
        assert archived(etcd.client_url)["gaps"] == 0
        etcd.stop()
    assert restored_hash(location, tmp_path / "restored", "--to-revision", revision, key) == expected
    assert "The archive is sound." in tool("etcdutl", "archive", "verify", "--restore", location, key)
    assert "Removed" in tool("etcdutl", "archive", "expire", "--retention=1ms", location, key)
    assert "The archive is sound." in tool("etcdutl", "archive", "verify", location, key)


@pytest.mark.parametrize("cloud", ["google"], indirect=True)
def test_a_base_keeps_its_parts_through_trouble_and_delays_neither_clients_nor_a_stop(
    location: str, proxy: TroubledProxy, tmp_path: Path
) -> None:
    first_parts: list[str] = []

    def lose_second_part(method: str, path: str) -> str:
        first_parts.extend([path] * (method == "PUT" and path.endswith("000000%2Epart")))
        return "late reset" if method == "PUT" and path.endswith("000001%2Epart") else ""

    with closing(Etcd(tmp_path, archive=location, archive_interval="200ms", unsafe_no_fsync="true")) as etcd:
        etcdctl = ["etcdctl", f"--endpoints={etcd.client_url}", "--command-timeout=60s", "--dial-timeout=60s"]
        command = [Path(sys.executable).with_name("etcdctl"), *etcdctl[1:], "archive", "base"]
        archived(etcd.client_url)
        for number in range(10):
            etcd.put(b"large%d" % number, bytes(1_000_000))
        proxy.trouble = lose_second_part
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as base:
            assert base.stdout is not None
            assert any("Waiting for the archive: cannot write" in line for line in base.stdout)
            tool(*etcdctl, "defrag")
            etcd.put(b"key", b"served meanwhile")
            proxy.trouble = lambda method, path: lose_second_part(method, path) and ""
            assert "Archived a base" in base.stdout.read()
        assert len(first_parts) == 1
        archived(etcd.client_url)
        assert "is sound" in tool("etcdutl", "archive", "verify", "--restore", location)

        proxy.trouble = lose_second_part
        with subprocess.Popen(command, stderr=subprocess.DEVNULL):
            until(lambda: report(etcd.client_url)["state"] == "failing", "the base waits", SECONDS)
            etcd.stop()
