"""The audit log's writer is bounded, keeps lines in order, and reports those it drops."""

from __future__ import annotations

import asyncio
import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import mock

import pytest

from pyetcd.base.logs.files import File
from pyetcd.base.logs.sinks import DescriptorSink
from pyetcd.server.api.telemetry.audit_writer import AuditStream, AuditWriter
from tests.support.waiting import until


def test_lines_come_out_in_order_however_many_batches_it_takes(tmp_path: Path) -> None:
    path = tmp_path / "audit.log"

    async def write() -> None:
        with ThreadPoolExecutor(2) as executor:
            writer = AuditWriter(File(str(path), None), executor, asyncio.get_running_loop(), lambda: "now")
            for number in range(5000):
                writer.write(b"%d" % number + b" " * 90)
                if number % 1000 == 0:
                    await asyncio.sleep(0)
            await writer.close()

    asyncio.run(write())
    assert [int(line) for line in path.read_text().splitlines()] == list(range(5000))


def test_dropped_audit_lines_are_counted_in_the_file(tmp_path: Path) -> None:
    path = tmp_path / "audit.log"

    async def write() -> int:
        goes_on = threading.Event()
        with ThreadPoolExecutor(1) as executor:
            executor.submit(goes_on.wait)  # the disk is slow
            loop = asyncio.get_running_loop()
            writer = AuditWriter(File(str(path), None), executor, loop, lambda: "now", waiting_bytes_max=100)
            for _ in range(15):
                writer.write(b"x" * 10)
            goes_on.set()
            for _batch in ("the first line", "the nine that waited"):
                await loop.run_in_executor(executor, int)  # the only thread comes to this after the batch
            writer.write(b"y" * 10)
            await writer.close()
            return writer.lost_total

    assert asyncio.run(write()) == 5
    *lines, lost, last = path.read_text().splitlines()
    assert lines == ["x" * 10] * 10
    assert json.loads(lost) == {"ts": "now", "lost_lines": 5}
    assert last == "y" * 10


def test_lines_that_the_disk_refuses_are_counted_as_lost(tmp_path: Path) -> None:
    async def write() -> int:
        with ThreadPoolExecutor(1) as executor:
            loop = asyncio.get_running_loop()
            writer = AuditWriter(File("/dev/full", None), executor, loop, lambda: "now")
            writer.write(b"one")
            writer.write(b"two")
            await writer.close()
            return writer.lost_total

    assert asyncio.run(write()) == 2


def test_each_time_of_a_full_disk_causes_one_warning_and_the_whole_count() -> None:
    written = []
    file = mock.Mock(File)

    def take(data: bytes) -> bool:
        written.extend(json.loads(line) for line in data.splitlines())
        return True

    async def write() -> int:
        with ThreadPoolExecutor(1) as executor:
            loop = asyncio.get_running_loop()
            writer = AuditWriter(file, executor, loop, lambda: "now")
            for number in range(14):
                file.write_all = take if number in (10, 13) else lambda _: False
                writer.write(b"%d" % number)
                await loop.run_in_executor(executor, int)  # the only thread comes to this after the line
            await writer.close()
            return writer.lost_total

    with mock.patch("pyetcd.server.api.telemetry.audit_writer._log") as log:
        assert asyncio.run(write()) == 12
    assert written == [{"ts": "now", "lost_lines": 10}, 10, {"ts": "now", "lost_lines": 2}, 13]
    assert log.warn.call_count == 2


def test_a_reader_that_is_gone_causes_one_warning() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with mock.patch("pyetcd.server.api.telemetry.audit_writer._log") as log:
        stream = AuditStream(writer, lambda: "now")
        for _ in range(10):
            stream.write_all(b"line\n")
            assert stream._thread.flush(timeout_seconds=30)
        log.warn.assert_called_once()
        stream.close()
    os.close(writer)
    log.warn.assert_called_with("the last lines of the audit log are lost", {"lost": 10})


@pytest.mark.parametrize(("lines", "lost"), [(5, []), (15, [{"lost": 5}])])
def test_closing_waits_for_a_slow_reader_but_not_for_ever(lines, lost) -> None:
    may_read = threading.Semaphore(0)
    stream = AuditStream(1, lambda: "now")
    thread = stream._thread

    def read_one_line(timeout_seconds: float) -> bool:
        left = thread.unwritten_lines() - 1
        may_read.release()
        until(lambda: thread.unwritten_lines() == left, "a line is written")
        return left == 0

    with (
        mock.patch.object(DescriptorSink, "write", side_effect=lambda *_: may_read.acquire()),
        mock.patch("pyetcd.server.api.telemetry.audit_writer._log") as log,
    ):
        stream.write_all(b"line\n" * lines)
        with mock.patch.object(thread, "flush", read_one_line):
            stream.close()
        assert [call.args[1] for call in log.warn.call_args_list] == lost
        may_read.release(lines)
        assert thread.end(timeout_seconds=30)


def test_a_loss_is_logged_while_the_reader_stalls_and_counted_when_it_resumes() -> None:
    resumes = threading.Event()
    with (
        mock.patch.object(DescriptorSink, "write", side_effect=lambda *_: resumes.wait()) as write,
        mock.patch("pyetcd.base.logs.thread.WAITING_BYTES_MAX", 4),
        mock.patch("pyetcd.server.api.telemetry.audit_writer._log") as log,
    ):
        stream = AuditStream(1, lambda: "now")
        for _ in range(3):
            stream.write_all(b"a\nb\n")
        log.warn.assert_called_once()
        resumes.set()
        until(lambda: write.call_count == 3, "the count of lost lines")
        stream.close()
    assert json.loads(write.call_args.args[1]) == {"ts": "now", "lost_lines": 4}
