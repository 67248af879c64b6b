"""The progress bar appears only on terminals."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr

import pytest

from pyetcd.cli.progress_bar import ProgressBar


@contextmanager
def terminal(columns: int) -> Iterator[tuple[int, int]]:
    """Both ends of a pseudo terminal."""
    import fcntl
    import struct
    import termios

    ours, theirs = os.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("HHHH", columns and 24, columns, 0, 0))
    try:
        yield ours, theirs
    finally:
        os.close(ours)
        os.close(theirs)


def drawn(columns: int, done: int, total: int, *, in_bytes: bool = False) -> str:
    with terminal(columns) as (ours, theirs):
        with open(theirs, "w", closefd=False) as out, redirect_stderr(out):
            bar = ProgressBar(total, in_bytes=in_bytes)
            bar.advance(done)
            bar.close()
            bar.close()
        text = b""
        while not text.endswith(b"\n"):  # which is the last that is drawn; a terminal gives it in parts
            text += os.read(ours, 4096)
    return text.decode().rstrip("\r\n").split("\r")[-1]


@pytest.fixture(autouse=True)
def term(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")


@pytest.mark.parametrize("columns", [0, 60, 100])
def test_a_terminal_sees_the_share_and_the_counts_within_its_width(columns: int) -> None:
    line = drawn(columns, 30, 120)
    assert (line[:5], " 30/120 " in line, len(line.rstrip())) == (" 25%|", True, (columns or 80) - 1)


def test_a_bar_is_full_at_its_end_and_never_fuller() -> None:
    assert drawn(100, 150, 120).startswith("100%|")


def test_bytes_are_shown_in_units_that_people_read() -> None:
    assert " 2.50M/2.50M " in drawn(100, 2_500_000, 2_500_000, in_bytes=True)


@pytest.mark.parametrize("kind", ["", "dumb"])
def test_a_terminal_that_cannot_move_its_cursor_sees_nothing(
    monkeypatch: pytest.MonkeyPatch, kind: str
) -> None:
    monkeypatch.setenv("TERM", kind)
    with terminal(80) as (ours, theirs), open(theirs, "w", closefd=False) as out, redirect_stderr(out):
        bar = ProgressBar(10)
        bar.advance(5)
        bar.close()
        os.set_blocking(ours, False)
        with pytest.raises(BlockingIOError):
            os.read(ours, 1)


def test_a_pipe_sees_nothing() -> None:
    reader, writer = os.pipe()
    with open(writer, "w") as out, redirect_stderr(out):
        bar = ProgressBar(10)
        bar.advance(10)
        bar.close()
    assert os.read(reader, 10) == b""
    os.close(reader)
