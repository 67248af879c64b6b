"""How the processes behave towards service managers, start scripts and log rotation."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from tests.interop.servers import ETCD, InstalledEtcd
from tests.support.missing import missing
from tests.support.ports import free_port
from tests.support.waiting import until

NOT_LISTENED_FOR = ("USR1", "USR2", "ALRM", "VTALRM", "XCPU", "IO", "PWR", "RTMIN", "RTMAX")


def wait_until_idle(server: InstalledEtcd) -> None:
    """Python's dump of the stacks takes no lock, and may crash on that of a running thread."""

    def is_idle() -> bool:
        files = list(Path(f"/proc/{server.process.pid}/task").glob("*/status"))
        try:
            # A status counts context switches, so a thread with the same one twice has not run meanwhile.
            first, second = ([file.read_text() for file in files] for _ in range(2))
        except FileNotFoundError, ProcessLookupError:
            return False
        return first == second and all("S (sleeping)" in status for status in first)

    until(is_idle)


def test_it_is_found_by_its_name_and_ends_by_its_own_signals_alone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    others = tmp_path / "of another program"
    others.mkdir()
    for name in ("queue", "json", "google"):
        (others / f"{name}.py").write_text("raise ImportError('not meant for etcd')")
    monkeypatch.setenv("PYTHONPATH", str(others))
    server = InstalledEtcd(tmp_path)
    try:
        process = Path("/proc") / str(server.process.pid)
        assert (process / "comm").read_text() == "etcd\n"
        arguments = (process / "cmdline").read_bytes().rstrip(b"\0").split(b"\0")
        assert arguments == [b"etcd", *map(os.fsencode, server.process.args[1:])]
        for name in NOT_LISTENED_FOR:
            server.process.send_signal(signal.Signals[f"SIG{name}"])
        assert server.put(b"k", b"v") == 2
        wait_until_idle(server)
        server.process.send_signal(signal.SIGQUIT)
        assert server.process.wait(20) == -signal.SIGQUIT
        assert "most recent call first" in server.printed.text(), "where each thread was"
    finally:
        server.close()


def test_a_page_that_the_disk_cannot_read_ends_it_with_the_stack_of_one_thread(tmp_path: Path) -> None:
    server = InstalledEtcd(tmp_path)
    try:
        wait_until_idle(server)
        assert server.stop(signal.SIGBUS) == -signal.SIGBUS
        assert "Bus error" in server.printed.text()
        headings = [line for line in server.printed.text().splitlines() if "most recent call first" in line]
        of_python = [line for line in headings if "C stack" not in line]  # Python 3.14 adds that one
        assert len(of_python) == 1
    finally:
        server.close()


def test_a_start_waits_for_the_process_that_still_has_the_data(tmp_path: Path) -> None:
    old = InstalledEtcd(tmp_path)
    made: list[InstalledEtcd] = []
    starting = threading.Thread(target=lambda: made.append(InstalledEtcd(tmp_path)))
    try:
        old.put(b"k", b"v")
        starting.start()
        starting.join(1.5)
        assert not made
        old.put(b"k", b"w")
        old.stop()
        starting.join(30)
        assert made[0].put(b"k", b"x") == 4
    finally:
        for server in (old, *made):
            server.close()


def test_a_member_serves_whose_streams_are_closed(tmp_path: Path) -> None:
    url, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    flags = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls={peer}"]
    first = [f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}"]
    command = [str(ETCD), f"--data-dir={tmp_path / 'data'}", *flags, *first]
    with subprocess.Popen(["sh", "-c", 'exec "$0" "$@" 0<&- 1>&- 2>&-', *command]) as process:
        try:
            put = [str(ETCD.parent / "etcdctl"), f"--endpoints={url}", "put", "k", "v"]
            until(lambda: subprocess.run(put, capture_output=True).returncode == 0)
            process.terminate()
            assert process.wait(20) == -signal.SIGTERM
        finally:
            process.kill()


def test_another_locale_changes_no_encoding() -> None:
    program = (
        "import sys; from pyetcd.cli.executables import prepare; prepare('etcdctl');"
        "print(sys.getfilesystemencoding(), sys.argv[1])"
    )
    strange = {**os.environ, "LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    ran = subprocess.run([sys.executable, "-c", program, "Schlüssel"], env=strange, capture_output=True)
    assert ran.stdout.decode() == "utf-8 Schlüssel\n", ran.stderr


def test_the_first_process_of_a_container_ends_before_it_serves(tmp_path: Path) -> None:
    """It waits for other members here. A signal's default does nothing to such a process."""
    if os.geteuid() != 0:
        missing("root", "a process namespace needs root")
    command = ["unshare", "--pid", "--fork", str(ETCD), f"--data-dir={tmp_path / 'data'}"]
    flags = ["--discovery-endpoints=http://127.0.0.1:1", "--discovery-token=x", "--name=a"]
    with subprocess.Popen([*command, *flags], stderr=subprocess.PIPE, text=True) as shell:
        assert shell.stderr is not None
        while "discovery" not in shell.stderr.readline():
            pass
        (inner,) = Path(f"/proc/{shell.pid}/task/{shell.pid}/children").read_text().split()
        os.kill(int(inner), signal.SIGTERM)
        assert shell.wait(5) == 2
