"""`lock` and `elect` behave like those of real etcdctl 3.7.5, and can contend with them."""

from __future__ import annotations

import base64
import json
import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import suppress

import grpc
import pytest

from pyetcd.cli.executables import UNNOTICED
from tests.cli.etcdctl.both import Both
from tests.cli.etcdctl.ctl_runner import NOTE, Etcdctl, Ran
from tests.clusters.cluster_leases import leases, revoke
from tests.clusters.rpc import Client
from tests.support.real_time import again_if_late, within

PAIRS = [("real", "ours"), ("ours", "real"), ("ours", "ours")]
STARTS = pytest.mark.parametrize("names", PAIRS, ids="-".join)


class Line:
    """Opens either program; what is still running at the end is killed."""

    def __init__(self, ctl: Etcdctl, both: Both) -> None:
        self.ctl = ctl
        self._both = both
        self._client = Client(ctl.endpoint)
        self._open: list[subprocess.Popen[bytes]] = []

    def open(self, name: str, *args: str) -> subprocess.Popen[bytes]:
        command = self.ctl.command(*args) if name == "ours" else [self._both.program, *args]
        process = subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            bufsize=0,  # lest lines are lost between readline and communicate
            env=self.ctl.variables(),
        )
        self._open.append(process)
        return process

    def run(self, name: str, *args: str) -> Ran:
        process = self.open(name, *args)
        out, err = process.communicate(timeout=60)
        return Ran(process.returncode, out, b"".join(x for x in err.splitlines(True) if x[:1] != b"{"))

    def close(self) -> None:
        """End all, and the leases that the programs leave to run out."""
        for process in self._open:
            process.kill()
            process.communicate()
        for lease in leases(self._client):
            with suppress(grpc.RpcError):  # it may have just expired
                revoke(self._client, lease)
        self._client.close()

    def await_line_of(self, prefix: str, count: int) -> list[str]:
        """Wait until so many keys stand below the prefix; returns them, the eldest first."""
        listed = [*self.ctl.command("watch", "--prefix", prefix, "--rev=1", "-w", "json")]
        watcher = subprocess.Popen(listed, stdout=subprocess.PIPE, env=self.ctl.variables())
        try:
            while True:
                got = json.loads(self.ctl("get", "--prefix", prefix, "--sort-by=create", "-w", "json").out)
                keys = [base64.b64decode(kv["key"]).decode() for kv in got.get("kvs", [])]
                if len(keys) == count:
                    return keys
                assert watcher.stdout is not None
                watcher.stdout.readline()
        finally:
            watcher.kill()
            watcher.communicate()


@pytest.fixture
def line(ctl: Etcdctl, both: Both) -> Iterator[Line]:
    made = Line(ctl, both)
    yield made
    made.close()


def line_of(process: subprocess.Popen[bytes]) -> bytes:
    assert process.stdout is not None
    return process.stdout.readline()


def end(process: subprocess.Popen[bytes], number: int = signal.SIGTERM) -> tuple[int, bytes, bytes]:
    process.send_signal(number)
    out, err = process.communicate(timeout=60)
    return process.returncode, out, NOTE.sub(b"", err)  # real etcdctl notes calls that it breaks off


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (["lock"], 128),
        (["lock", "l", "true"], 0),
        (["lock", "l", "false"], 1),
        (["lock", "l", "--", "sh", "-c", "exit 7"], 7),
        (["lock", "l", "--", "sh", "-c", "kill -9 $$"], 255),
        (["lock", "l", "no-such-program"], 1),
        (["lock", "l", "/no/such/program"], 1),
        (["lock", "l", "--", "sh", "-c", "echo out; echo err >&2; cat; test ${ETCD_LOCK_KEY%%/*} = l"], 0),
        (["lock", "l", "--ttl=0", "true"], 0),
        (["lock", "l", "-w", "table"], 4),
        (["elect"], 128),
        (["elect", "e"], 128),
        (["elect", "e", "a", "b"], 128),
        (["elect", "-l", "e", "a"], 128),
        (["elect", "e", "a", "-w", "table"], 4),
    ],
    ids=lambda value: " ".join(value) if isinstance(value, list) else "",
)
def test_both_etcdctls_exit_alike(line: Line, arguments: list[str], code: int) -> None:
    real = line.run("real", *arguments)
    line.ctl("del", "", "--prefix")  # what an output that cannot be has left
    assert line.run("ours", *arguments) == real
    assert real.code == code


@pytest.mark.parametrize("name", ["real", "ours"])
def test_signals_that_etcdctl_ignores_fire_the_traps_of_its_program(line: Line, name: str) -> None:
    numbers = [int(number) for number in UNNOTICED if number != signal.SIGRTMIN]  # Go dies of that one
    script = "".join(f"trap 'echo {number}' {number}; kill -{number} $PPID $$;" for number in numbers)
    ran = line.run(name, "lock", "l", "--", "sh", "-c", script)
    assert (ran.code, ran.text.split()) == (0, [str(number) for number in numbers])


def test_a_caller_that_waits_for_a_lock_does_not_notice_those_signals(line: Line) -> None:
    holder = line.open("ours", "lock", "l")
    line_of(holder)
    waiter = line.open("ours", "lock", "l", "echo", "mine")
    line.await_line_of("l/", 2)
    for number in UNNOTICED:
        waiter.send_signal(number)
    end(holder)
    assert (*waiter.communicate(timeout=60), waiter.returncode) == (b"mine\n", b"", 0)


def test_the_program_knows_the_locks_key_and_revision(line: Line) -> None:
    show = "import os; print(os.environ['ETCD_LOCK_KEY'], os.environ['ETCD_LOCK_REV'])"
    key, revision = line.run("ours", "lock", "l", sys.executable, "--", "-c", show).text.split()
    before = int(revision)
    assert key.startswith("l/")
    assert int(key[2:], 16)
    _, revision = line.run("real", "lock", "l", sys.executable, "--", "-c", show).text.split()
    assert int(revision) > before
    assert line.ctl("get", "--prefix", "l/").out == b"", "the lock was given back"
    nested = line.ctl.with_variables(ETCD_LOCK_KEY=key, ETCD_LOCK_REV=revision)
    own_key, own_revision = nested("lock", "inner", sys.executable, "--", "-c", show).text.split()
    assert (own_key.startswith("inner/"), int(own_revision) > int(revision)) == (True, True)


def test_help_is_refused_where_it_may_be_meant_for_the_program(line: Line) -> None:
    for flag in "-h", "--help":
        ran = line.run("ours", "lock", "l", "du", flag)
        assert (ran.code, ran.out, b"put -- before the program" in ran.err) == (128, b"", True)
    assert line.run("ours", "lock", "l", "--", "echo", "-h").text == "-h\n"
    assert "ETCD_LOCK_KEY" in line.run("ours", "lock", "l", "-h").text


@STARTS
def test_a_lock_is_handed_on_when_its_holder_is_told_to_stop(line: Line, names: tuple[str, str]) -> None:
    holder = line.open(names[0], "lock", "l")
    key = line_of(holder).rstrip(b"\n")
    waiter = line.open(names[1], "lock", "l")
    line.await_line_of("l/", 2)
    assert end(holder) == (0, b"\n", b"")
    second = line_of(waiter).rstrip(b"\n")
    assert second != key
    assert second.startswith(b"l/")
    assert end(waiter, signal.SIGINT) == (0, b"\n", b"")
    assert line.ctl("get", "--prefix", "l/").out == b""


@pytest.mark.parametrize("name", ["real", "ours"])
def test_a_waiter_that_is_signalled_leaves_the_queue(line: Line, name: str) -> None:
    holder = line.open("ours", "lock", "l")
    line_of(holder)
    waiter = line.open(name, "lock", "l")
    line.await_line_of("l/", 2)
    assert end(waiter) == (1, b"", b"Error: context canceled\n")
    line.await_line_of("l/", 1)


@pytest.mark.parametrize("name", ["real", "ours"])
def test_further_signals_do_not_change_the_exit_status(line: Line, name: str) -> None:
    holder = line.open(name, "lock", "l")
    line_of(holder)
    while holder.poll() is None:
        holder.terminate()
        time.sleep(0.001)
    assert holder.returncode == 0


def test_a_lock_is_kept_through_many_signals_until_its_program_ends(line: Line) -> None:
    script = "import sys; print('on', flush=True); sys.stdin = open(sys.argv[1]); sys.stdin.read()"
    reader, writer = os.pipe()
    os.set_inheritable(reader, True)
    command = ["lock", "l", "--", sys.executable, "-c", script, f"/proc/{os.getpid()}/fd/{reader}"]
    holder = line.open("ours", *command)
    assert line_of(holder) == b"on\n"
    holder.send_signal(signal.SIGTERM)
    holder.send_signal(signal.SIGINT)
    line.await_line_of("l/", 1)
    os.close(writer)
    assert holder.wait(timeout=60) == 0
    os.close(reader)
    line.await_line_of("l/", 0)


@pytest.mark.parametrize("name", ["real", "ours"])
@again_if_late
@within(2)
def test_a_lock_whose_lease_is_revoked_is_lost(line: Line, name: str) -> None:
    holder = line.open(name, "lock", "l", "--ttl=2")
    key = line_of(holder).decode().strip()
    assert line.ctl("lease", "revoke", key.removeprefix("l/")).code == 0
    out, err = holder.communicate(timeout=60)
    assert (holder.returncode, out, err) == (1, b"\n", b"Error: session expired\n")


@pytest.mark.parametrize("loss", ["del", "lease revoke"])
@pytest.mark.parametrize("trap", ["", "trap '' TERM;"], ids=["obedient", "deaf"])
def test_the_loss_of_a_lock_ends_its_program_with_all_children(line: Line, loss: str, trap: str) -> None:
    script = f"{trap} (echo $ETCD_LOCK_KEY; sleep 600; echo child); echo parent"
    holder = line.open("ours", "lock", "l", "--ttl=600", "--", "sh", "-c", script)
    key = line_of(holder).decode().strip()
    assert line.ctl(*loss.split(), key if loss == "del" else key.removeprefix("l/")).code == 0
    out, err = holder.communicate(timeout=60)  # any process that is left keeps the pipes open
    assert (holder.returncode, out) == (1, b"")
    assert b"Error: the lock was lost" in err


def test_a_program_that_succeeds_without_its_lock_is_a_failure(line: Line) -> None:
    script = f"trap '' TERM; {shlex.join(line.ctl.command('del'))} $ETCD_LOCK_KEY"
    ran = line.run("ours", "lock", "l", "--", "sh", "-c", script)
    assert ran.code == 1
    assert ran.err.startswith(b"Error: the lock was lost")


@pytest.mark.parametrize("format", ["simple", "json", "fields", "protobuf"])
def test_a_lock_is_shown_in_every_format_that_can(line: Line, format: str) -> None:
    shown: list[object] = []
    for name in ("real", "ours"):
        holder = line.open(name, "lock", "l", "-w", format)
        key = line.await_line_of("l/", 1)[0]
        out = line_of(holder)
        code, rest, err = end(holder)
        data = out + rest
        assert (code, err) == (0, b"")
        if format == "json":
            told = json.loads(data)
            assert base64.b64decode(told["kvs"][0]["key"]).decode() == key
            shown.append([list(told), list(told["header"]), list(told["kvs"][0])])
        elif format == "fields":
            shown.append([part.partition(b" : ")[0] for part in data.splitlines()])
        else:
            shown.append(bool(data))
    assert shown[0] == shown[1]


@STARTS
def test_leaders_follow_each_other_and_observers_see_them(line: Line, names: tuple[str, str]) -> None:
    observers = [line.open(name, "elect", "-l", "e") for name in names]
    first = line.open(names[0], "elect", "e", "one")
    key = line_of(first)
    assert line_of(first) == b"one\n"
    second = line.open(names[1], "elect", "e", "two")
    line.await_line_of("e/", 2)
    for observer in observers:
        assert [line_of(observer), line_of(observer)] == [key, b"one\n"]
    assert line.ctl("put", key.decode().strip(), "changed", "--ignore-lease").code == 0
    for observer in observers:
        assert [line_of(observer), line_of(observer)] == [key, b"changed\n"]
    assert end(first) == (0, b"", b"")
    key = line_of(second)
    assert line_of(second) == b"two\n"
    for observer in observers:
        assert [line_of(observer), line_of(observer)] == [key, b"two\n"]
    waiter = line.open("ours", "elect", "e", "three")
    line.await_line_of("e/", 2)
    assert end(waiter) == (1, b"", b"Error: context canceled\n")
    assert end(second, signal.SIGINT) == (0, b"", b"")
    for observer in observers:
        assert end(observer) == (0, b"", b"")
    assert line.ctl("get", "--prefix", "e/").out == b""
