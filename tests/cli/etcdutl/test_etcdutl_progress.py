"""The progress bar appears on a terminal of a known type, and never in a pipe."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from pyetcd.cli.etcdutl.progress import LONG_BYTES
from pyetcd.proto.splice import key_value
from pyetcd.store.storage.backend import Backend
from pyetcd.store.storage.files import OsFiles
from pyetcd.store.storage.schema import parse_revision_key, revision_key
from tests.cli.etcdutl.utl_runner import Made

ETCDUTL = Path(sys.executable).parent / "etcdutl"


def on_terminal(directory: Path, term: str | None, *arguments: str) -> str:
    """What a terminal shows of a run."""
    ours, theirs = os.openpty()
    environment = {"PATH": os.environ["PATH"], **({} if term is None else {"TERM": term})}
    process = subprocess.Popen(
        [str(ETCDUTL), *arguments], cwd=directory, env=environment, stdout=theirs, stderr=theirs
    )
    os.close(theirs)
    shown = b""
    try:
        while data := os.read(ours, 65536):
            shown += data
    except OSError:  # the other end is closed
        pass
    finally:
        os.close(ours)
    assert process.wait(60) == 0, shown
    return shown.decode()


@pytest.mark.parametrize(("term", "bar"), [("xterm", True), ("dumb", False), (None, False)])
def test_restore_and_defrag_draw_a_bar_where_it_can_be_drawn(
    made: Made, tmp_path: Path, term: str | None, bar: bool
) -> None:
    restore = on_terminal(tmp_path, term, "snapshot", "restore", str(made.path), "--data-dir=data")
    defrag = on_terminal(tmp_path, term, "defrag", "--data-dir=data")
    for shown in (restore, defrag):
        assert ("100%" in shown) == ("\r" in shown.replace("\r\n", "")) == bar, shown
        lines = [line for line in shown.split("\r\n") if "\tinfo\t" in line]
        assert len(lines) >= 2, "log lines stand on lines of their own"
        assert all(line.startswith("20") for line in lines), lines


def test_a_pipe_gets_no_progress_bar(made: Made, tmp_path: Path) -> None:
    environment = {"PATH": os.environ["PATH"], "TERM": "xterm"}
    command = [str(ETCDUTL), "snapshot", "restore", str(made.path), "--data-dir=data"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0
    assert "%" not in done.stderr
    assert "\r" not in done.stderr


def test_commands_that_read_draw_a_bar_for_each_pass_over_a_large_database(
    made: Made, tmp_path: Path
) -> None:
    on_terminal(tmp_path, None, "snapshot", "restore", str(made.path), "--data-dir=data")
    path = str(tmp_path / "data/member/snap/db")
    passes = {("snapshot", "status", path): 2, ("hashkv", path): 2, ("check", "--data-dir=data"): 3}
    assert "%" not in on_terminal(tmp_path, "xterm", "snapshot", "status", path)
    backend = Backend.open(OsFiles(), path, None, sync=False)
    first = parse_revision_key(backend.last_key)[0] + 1
    for main in range(first, first + 64):
        backend.append(revision_key(main), key_value(b"%d" % main, main, main, 1, bytes(LONG_BYTES // 64), 0))
    backend.commit_now()
    backend.discard()
    for command, count in passes.items():
        lines = on_terminal(tmp_path, "xterm", *command).split("\r\n")
        assert ["100%" in line for line in lines if "%" in line] == [True] * count, lines
        assert sum("verifying the pages: " in line for line in lines) == 1, lines
