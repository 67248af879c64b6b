"""Log lines have zap's format, and outputs never block their caller."""

import gzip
import json
import os
import re
import select
import socket
import struct
import threading
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from unittest import mock
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.base import gotext, logs
from pyetcd.base.logs import thread
from pyetcd.base.logs.files import File, Rotation
from pyetcd.base.logs.journal import Journal
from pyetcd.base.logs.sinks import DescriptorSink
from pyetcd.base.logs.thread import Sink
from tests.support.waiting import HANG_SECONDS


class Memory:
    """Keeps its lines."""

    def __init__(self) -> None:
        self.lines: list[tuple[int, bytes]] = []

    def write(self, level: int, line: bytes) -> bool:
        self.lines.append((level, line))
        return True

    def takes(self, line: bytes) -> bool:
        return True

    def close(self) -> None: ...

    def objects(self) -> list[dict[str, object]]:
        return [json.loads(line) for _, line in self.lines]


@pytest.fixture
def memory() -> Iterator[Memory]:
    sink = Memory()
    logs.setup("debug", "json", [sink])
    yield sink
    logs.setup("info", "json", [DescriptorSink(2)])


@pytest.fixture(autouse=True)
def _patient_closing(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, an output's thread may need more than a second for its last lines."""
    monkeypatch.setattr("pyetcd.base.logs.lines._CLOSE_SECONDS", HANG_SECONDS)


log = logs.get("test")


def test_a_line_is_compact_json_with_zaps_keys_in_order(memory: Memory) -> None:
    log.info("ready", {"size": 1, "name": "a"})
    (level, line), *_ = memory.lines
    assert level == logs.INFO
    assert re.fullmatch(
        rb'\{"level":"info","ts":"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}(Z|[+-]\d{4})",'
        rb'"caller":"logs/test_logs.py:\d+","msg":"ready","size":1,"name":"a"\}\n',
        line,
    )


def test_values_are_rendered_as_go_renders_them(memory: Memory) -> None:
    log.warn(
        "values",
        {
            "took": timedelta(seconds=90.5),
            "bytes": b"k\xff",
            "list": ["a", 1],
            "tuple": ("a",),
            "error": ValueError("broken"),
            "nested": {"d": timedelta(milliseconds=1)},
            "none": None,
            "text": 'q"\n\u20ac',
        },
    )
    assert b'"text":"q\\"\\n\xe2\x82\xac"' in memory.lines[0][1]
    found = memory.objects()[0]
    assert {key: found[key] for key in list(found)[4:]} == {
        "took": "1m30.5s",
        "bytes": "k\ufffd",
        "list": ["a", 1],
        "tuple": ["a"],
        "error": "broken",
        "nested": {"d": "1ms"},
        "none": None,
        "text": 'q"\n\u20ac',
    }


def test_odd_values_cost_at_most_their_form(memory: Memory) -> None:
    loop: list[object] = []
    loop.append(loop)
    log.info("odd", {"nan": float("nan"), "inf": [float("-inf")], "loop": loop, "keys": {1: {(2, 3): "x"}}})
    found = memory.objects()[0]
    assert (found["nan"], found["inf"]) == ("NaN", ["-Inf"])
    assert found["keys"] == {"1": {"(2, 3)": "x"}}
    log.info("surrogate \udc80", {"a": "\udc80"})
    assert memory.objects()[1]["a"] == "?"


@pytest.mark.parametrize("log_format", logs.FORMATS)
def test_a_text_can_neither_fill_the_log_nor_steer_a_terminal(memory: Memory, log_format: str) -> None:
    logs.setup("info", log_format, [memory])
    text = "begin\x9b\u202e\x7f\U000e0001" + "k" * 1_000_000 + "end€"
    log.warn(text, {"user": text, "keys": [text.encode()], "error": ValueError(text), "stacktrace": text})
    line = memory.lines[0][1].decode()
    assert len(line) < 50_000
    assert line.count(r"begin\u009b\u202e\u007f\udb40\udc01k") == line.count("kend€") == 5


def test_an_escaped_character_reads_back_as_itself(memory: Memory) -> None:
    log.warn("refused", {"user": "a\\\x9b\u202e\U000e0001"})
    assert memory.objects()[0]["user"] == "a\\\x9b\u202e\U000e0001"


def test_an_unforeseen_error_brings_its_traceback(memory: Memory) -> None:
    try:
        raise RuntimeError("boom")
    except RuntimeError as error:
        log.warn("failed", {"call": 1}, exc=error)
    found = memory.objects()[0]
    assert (found["error"], found["call"]) == ("boom", 1)
    assert "test_an_unforeseen_error_brings_its_traceback" in str(found["stacktrace"])


def test_levels_below_the_threshold_are_not_written(memory: Memory) -> None:
    logs.set_level("warn")
    for write in (log.debug, log.info, log.warn, log.error, log.fatal):
        write(write.__name__)
    assert [found["level"] for found in memory.objects()] == ["warn", "error", "fatal"]
    assert not log.enabled(logs.INFO)


def test_console_format_is_zaps(memory: Memory) -> None:
    logs.setup("info", "console", [memory])
    log.info("updated", {"storage-version": "3.7", "list": [1, 2]})
    log.info("bare")
    first, second = (line.decode() for _, line in memory.lines)
    assert first.split("\t")[1] == "info"
    assert (
        first.split("\t", 2)[2].partition("\t")[2] == 'updated\t{"storage-version": "3.7", "list": [1, 2]}\n'
    )
    assert second.endswith("\tbare\n")


def test_a_flood_of_one_message_is_sampled(memory: Memory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("time.time_ns", lambda: 5_000_000_000)
    for _ in range(350):
        log.info("again")
    log.info("other")
    assert len(memory.lines) == 100 + 2 + 1
    monkeypatch.setattr("time.time_ns", lambda: 6_000_000_000)
    log.info("again")
    assert len(memory.lines) == 104


def test_a_package_has_one_logger() -> None:
    assert logs.get("test") is log


@pytest.fixture
def pipe() -> Iterator[tuple[int, DescriptorSink]]:
    """Where a reader reads, and the output before it."""
    reader, writer = os.pipe()
    yield reader, DescriptorSink(writer)
    os.close(reader)
    os.close(writer)


def reached(fd: int, end: bytes) -> bytes:
    """All that comes out of a pipe up to `end`."""
    got = b""
    while not got.endswith(end):
        got += os.read(fd, 1 << 16)
    return got


def test_a_reader_that_stalls_delays_nobody_and_gets_its_lines_later(
    pipe: tuple[int, DescriptorSink],
) -> None:
    reader, sink = pipe
    logs.setup("info", "json", [sink])
    for number in range(500):
        log.info(f"{number} {'x' * 1000}")
    log.info("the last")
    lines = reached(reader, b'"the last"}\n').splitlines()
    assert [json.loads(line)["msg"].split()[0] for line in lines] == [*map(str, range(500)), "the"]


def test_a_line_longer_than_a_pipe_takes_delays_nobody(pipe: tuple[int, DescriptorSink]) -> None:
    reader, sink = pipe
    logs.setup("info", "json", [sink])
    log.info("long", {"parts": ["y" * 1000] * 200})
    assert len(reached(reader, b"\n")) > 200_000


class Disk(Memory):
    """Hangs until it is told to go on; then it is as it `works`."""

    def __init__(self) -> None:
        super().__init__()
        self.goes_on = threading.Event()
        self.works = True

    def write(self, level: int, line: bytes) -> bool:
        self.goes_on.wait()
        return self.works and super().write(level, line)

    def messages(self) -> list[object]:
        return [line["msg"] for line in self.objects()]


@pytest.fixture
def disk() -> Iterator[Disk]:
    disk = Disk()
    yield disk
    disk.goes_on.set()
    logs.setup("info", "json", [DescriptorSink(2)])


def test_while_a_loop_runs_a_disk_that_hangs_delays_neither_it_nor_the_other_outputs(
    disk: Disk, pipe: tuple[int, DescriptorSink]
) -> None:
    reader, sink = pipe
    logs.setup("info", "json", [disk, sink])
    with logs.aside():
        log.info("one")
        log.info("two")
        assert reached(reader, b'"two"}\n').count(b"\n") == 2
        assert disk.lines == []
        disk.goes_on.set()
    assert disk.messages() == ["one", "two"], "what is left is written when the loop ends"
    log.info("three")
    assert disk.messages() == ["one", "two", "three"], "and from then on each line at once"


def test_lines_of_all_threads_come_out_whole(tmp_path: Path) -> None:
    logs.setup("info", "json", [File(str(tmp_path / "log"), None)])

    def tell(name: str) -> None:
        for number in range(90):
            log.info(f"{name} {number}")

    with logs.aside():
        threads = [threading.Thread(target=tell, args=(name,)) for name in "abc"]
        for teller in threads:
            teller.start()
        for teller in threads:
            teller.join()
        logs.flush(HANG_SECONDS)
        told = [json.loads(line)["msg"].split() for line in (tmp_path / "log").read_text().splitlines()]
    for name in "abc":
        assert [int(number) for who, number in told if who == name] == list(range(90))


def test_lines_that_find_no_room_are_counted_where_they_are_missing(
    disk: Disk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(thread, "WAITING_BYTES_MAX", 5_000)
    logs.setup("info", "json", [disk])
    with logs.aside():
        for number in range(7):
            log.info(f"{number}{'x' * 1000}")
        disk.goes_on.set()
        logs.flush(HANG_SECONDS)
        log.info("after")
    assert [str(message)[0] for message in disk.messages()[:4]] == list("0123")
    assert disk.messages()[4:] == ["log lines were lost", "after"]
    assert disk.objects()[4]["lost-lines"] == 3


@pytest.mark.parametrize(("taken", "kept"), [(4, b"one\n"), (5, b"one\nt\n")])
def test_a_line_that_a_full_disk_has_cut_does_not_spoil_the_next(tmp_path, taken, kept) -> None:
    file = File(str(tmp_path / "log"), None)
    write = os.write
    with mock.patch("os.write", lambda fd, data: write(fd, data[:taken])):
        assert not file.write_all(b"one\ntwo\n")
    assert file.write_all(b"three\n")
    assert file.write_all(b"four\n")
    file.close()
    assert (tmp_path / "log").read_bytes() == kept + b"three\nfour\n"


def test_lines_that_a_full_disk_refuses_are_counted_once_it_takes_some(disk: Disk) -> None:
    disk.works = False
    disk.goes_on.set()
    logs.setup("info", "json", [disk])
    with logs.aside():
        for message in ("one", "two", "three"):
            log.info(message)
            logs.flush(HANG_SECONDS)
        disk.works = True
        log.info("four")
        logs.flush(HANG_SECONDS)
        told = [(line["msg"], line.get("lost-lines")) for line in disk.objects()]
    assert told == [("log lines were lost", 3), ("four", None)]


def test_a_flush_gives_up_in_time(disk: Disk) -> None:
    logs.setup("info", "json", [disk])
    with logs.aside():
        log.info("one")
        logs.flush(0.01)
        assert disk.lines == []
        disk.goes_on.set()


def test_an_output_that_hangs_is_closed_by_nobody_and_gets_no_lines_out_of_order(
    disk: Disk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyetcd.base.logs.lines._CLOSE_SECONDS", 0.01)
    logs.setup("info", "json", [disk])
    with logs.aside():
        log.info("one")
    log.info("two")
    assert disk.lines == []
    disk.goes_on.set()
    logs.flush(HANG_SECONDS)
    assert disk.messages() == ["one", "two"]


def test_a_forked_process_writes_its_own_lines_and_none_of_its_parents(disk: Disk, tmp_path: Path) -> None:
    file = File(str(tmp_path / "log"), None)
    logs.setup("info", "json", [disk, file])
    with logs.aside():
        log.info("parent's")
        logs.flush(0.01)
        child = os.fork()
        if not child:
            disk.goes_on.set()
            log.info("child's")
            os._exit(disk.messages() != ["child's"])
        assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
        disk.goes_on.set()
    told = [json.loads(line)["msg"] for line in (tmp_path / "log").read_text().splitlines()]
    assert told == ["parent's", "child's"]


def test_a_broken_pipe_loses_its_lines_and_the_next_output_gets_them(memory: Memory) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    broken = DescriptorSink(writer)
    logs.setup("info", "json", [broken, memory])
    log.info("one")
    log.info("two")
    assert [line["msg"] for line in memory.objects()] == ["one", "two"]
    assert not broken.write(1, b"line\n")
    os.close(writer)


@pytest.mark.parametrize("rotation", [None, Rotation()])
def test_only_its_owner_may_read_a_log_file(tmp_path: Path, rotation: Rotation | None) -> None:
    path = tmp_path / "etcd.log"
    before = os.umask(0o022)
    try:
        for _ in range(2):
            sink = File(str(path), rotation)
            sink.write(1, b"line\n")
            sink.close()
    finally:
        os.umask(before)
    assert path.read_bytes() == b"line\nline\n"
    assert path.stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("rotation", [None, Rotation()])
@pytest.mark.parametrize("change", ["deleted", "renamed", "replaced"])
def test_lines_go_to_the_path_after_their_file_has_left_it(
    tmp_path: Path, rotation: Rotation | None, change: str
) -> None:
    path = tmp_path / "etcd.log"
    sink = File(str(path), rotation)
    path.chmod(0o640)
    sink.write(1, b"before\n")
    path.rename(tmp_path / "old")
    if change == "deleted":
        (tmp_path / "old").unlink()
    elif change == "replaced":
        path.touch(0o600)
    assert sink.write(1, b"after\n")
    sink.close()
    assert path.read_bytes() == b"after\n"
    assert path.stat().st_mode & 0o777 == (0o600 if change == "replaced" else 0o640)


def test_without_its_folder_a_line_counts_as_written_only_while_the_old_file_has_a_name(
    tmp_path: Path,
) -> None:
    (tmp_path / "logs").mkdir()
    sink = File(str(tmp_path / "logs" / "audit"), None)
    moved = (tmp_path / "logs").rename(tmp_path / "moved") / "audit"
    assert sink.write(1, b"kept\n")
    assert moved.read_bytes() == b"kept\n"
    moved.unlink()
    assert not sink.write(1, b"lost\n")
    sink.close()


def test_a_rotated_file_has_the_mode_that_the_old_one_was_given(tmp_path: Path) -> None:
    path = tmp_path / "etcd.log"
    sink = File(str(path), Rotation(max_megabytes=1))
    path.chmod(0o664)
    for _ in range(2):
        sink.write(1, b"y" * (700 << 10))
    sink.close()
    assert path.stat().st_size == 700 << 10
    assert path.stat().st_mode & 0o777 == 0o664


def test_a_file_that_cannot_be_examined_is_rotated(tmp_path: Path) -> None:
    sink = File(str(tmp_path / "etcd.log"), Rotation(max_megabytes=1))
    with patch("os.fstat", side_effect=FileNotFoundError):
        for _ in range(2):
            sink.write(1, b"y" * (700 << 10))
    sink.close()
    assert [path.stat().st_size for path in tmp_path.iterdir()] == [700 << 10] * 2


def test_old_backups_go_at_the_start(tmp_path: Path) -> None:
    old = tmp_path / "etcd-2001-01-01T00-00-00.000.log"
    old.write_bytes(b"old")
    File(str(tmp_path / "etcd.log"), Rotation(max_age_days=30)).close()
    assert not old.exists()


def test_rotation_keeps_the_newest_backups(tmp_path: Path) -> None:
    path = tmp_path / "etcd.log"
    sink: Sink = File(str(path), Rotation(max_megabytes=1, max_backups=2))
    half = b"x" * (600 << 10) + b"\n"
    for number in range(5):
        sink.write(1, b"%d" % number + half)
        # names carry milliseconds: two rotations within one would share a backup
        select.select([], [], [], 0.002)
    sink.close()
    backups = sorted(entry for entry in tmp_path.iterdir() if entry != path)
    assert [entry.read_bytes()[:1] for entry in (*backups, path)] == [b"2", b"3", b"4"]
    assert all(
        re.fullmatch(r"etcd-\d{4}-\d\d-\d\dT\d\d-\d\d-\d\d\.\d{3}\.log", entry.name) for entry in backups
    )


def test_rotation_compresses_and_forgets_by_age(tmp_path: Path) -> None:
    path = tmp_path / "etcd.log"
    old = tmp_path / "etcd-2001-01-01T00-00-00.000.log"
    other = tmp_path / "etcd-other.log"
    old.write_bytes(b"old")
    other.write_bytes(b"other")
    sink = File(str(path), Rotation(max_megabytes=1, max_age_days=30, compress=True))
    for _ in range(2):
        sink.write(1, b"y" * (700 << 10))
    sink.close()
    assert not old.exists()
    assert other.exists()
    (packed,) = tmp_path.glob("*.gz")
    assert gzip.decompress(packed.read_bytes()) == b"y" * (700 << 10)


def test_the_journal_gets_level_and_line(tmp_path: Path) -> None:
    address = str(tmp_path / "socket")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
        journal.bind(address)
        fallback = Memory()
        sink = Journal(fallback, address)
        sink.write(logs.WARN, b'{"msg":"a"}\n')
        line = b'{"msg":"a"}'
        assert journal.recv(4096) == (
            b"PRIORITY=4\nSYSLOG_IDENTIFIER=etcd\nMESSAGE\n" + struct.pack("<Q", len(line)) + line + b"\n"
        )
    sink.write(logs.INFO, b"lost\n")
    assert fallback.lines == [(logs.INFO, b"lost\n")]
    sink.close()


def test_no_journal_is_an_error_at_once(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        Journal(Memory(), str(tmp_path / "none"))


@pytest.mark.parametrize(
    ("ns", "text"),
    [
        (0, "0s"),
        (1, "1ns"),
        (1_500, "1.5µs"),
        (1_500_000, "1.5ms"),
        (61_250_000_000, "1m1.25s"),
        (3_600_000_000_000, "1h0m0s"),
        (5_400_000_000_001, "1h30m0.000000001s"),
        (-2_000_000_000, "-2s"),
    ],
)
def test_durations_are_printed_as_go_prints_them(ns: int, text: str) -> None:
    assert gotext.duration_ns(ns) == text


@given(st.integers(-(2**63), 2**63 - 1))
def test_a_printed_duration_reads_back_as_itself(ns: int) -> None:
    assert gotext.parse_duration_ns(gotext.duration_ns(ns)) == ns


@pytest.mark.parametrize(
    ("text", "ns"),
    [
        ("1h15m30.918s", 4_530_918_000_000),
        ("-1.5h", -5_400_000_000_000),
        ("+5s", 5_000_000_000),
        ("0", 0),
        (".5s", 500_000_000),
        ("1.s", 1_000_000_000),
        ("3us", 3_000),
    ],
)
def test_durations_are_read_as_go_reads_them(text: str, ns: int) -> None:
    assert gotext.parse_duration_ns(text) == ns


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", 'time: invalid duration ""'),
        ("abc", 'time: invalid duration "abc"'),
        ("-", 'time: invalid duration "-"'),
        (".s", 'time: invalid duration ".s"'),
        ("5", 'time: missing unit in duration "5"'),
        ("5d", 'time: unknown unit "d" in duration "5d"'),
        ("9223372036854775808ns", 'time: invalid duration "9223372036854775808ns"'),
    ],
)
def test_bad_durations_are_refused_in_gos_words(text: str, error: str) -> None:
    with pytest.raises(gotext.GoValueError) as caught:
        gotext.parse_duration_ns(text)
    assert str(caught.value) == error


@pytest.mark.parametrize(
    ("text", "number"),
    [("0x1F", 31), ("010", 8), ("0b11", 3), ("0o17", 15), ("1_000", 1000), ("-7", -7), ("0", 0)],
)
def test_integers_take_gos_prefixes(text: str, number: int) -> None:
    assert gotext.parse_int(text) == number


@pytest.mark.parametrize("text", ["", "abc", "08", "1__0", "_1", "0x", "1.5", "٣"])
def test_bad_integers_are_refused(text: str) -> None:
    with pytest.raises(gotext.GoValueError, match="invalid syntax"):
        gotext.parse_int(text)


def test_integers_out_of_range_have_their_own_error() -> None:
    with pytest.raises(gotext.GoRangeError):
        gotext.parse_uint("4294967296", 32)
    with pytest.raises(gotext.GoRangeError):
        gotext.parse_int("9223372036854775808")
    assert gotext.parse_int("-9223372036854775808") == -(2**63)


@pytest.mark.parametrize(
    ("text", "quoted"),
    [
        ("a b", '"a b"'),
        ('a"\\', '"a\\"\\\\"'),
        ("\n\x00", '"\\n\\x00"'),
        ("é", '"é"'),
        ("\udc80", '"\\x80"'),
        ("\u200b", '"\\u200b"'),
    ],
)
def test_text_is_quoted_as_go_quotes_it(text: str, quoted: str) -> None:
    assert gotext.quote(text) == quoted
