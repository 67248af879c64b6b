"""A member under a filter of system calls serves, or says what it lacks."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

import pyetcd
from tests.interop.servers import ETCD, Etcd, free_port
from tests.server.call_filter import under
from tests.support.missing import need_program

COUNT_ABSENT = """
import sys
from pyetcd._native import Map
with open(sys.argv[1], "w+b") as file:
    file.truncate(4096)
    print(len(Map(file.fileno(), 4096).absent([0], 4096)))
"""


@pytest.fixture(autouse=True)
def _systemd() -> None:
    need_program("systemd-analyze", "systemd")  # which brings libseccomp


class Hardened(Etcd):
    def command(self) -> list[str]:
        return [*under("@system-service"), *super().command()]


def test_a_whole_life_needs_only_the_calls_of_a_system_service(tmp_path: Path) -> None:
    flags = {"autopilot": "true", "archive": tmp_path / "archive", "snapshot_count": 2}
    with closing(Hardened(tmp_path, **flags)) as member:
        for command in (
            "put key value",
            "lease grant 60",
            "user add name:password",
            "compact 2 --physical",
            "defrag",
            "endpoint hashkv",
            "snapshot save saved.db",
        ):
            etcdctl = [f"{ETCD}ctl", f"--endpoints={member.client_url}", "--command-timeout=60s"]
            subprocess.run([*etcdctl, *command.split()], cwd=tmp_path, check=True)
        assert member.stop() == -signal.SIGTERM
        member.start()
        with pyetcd.connect(member.client_url) as client:
            assert client.get("key") is not None
        assert member.stop() == -signal.SIGTERM


def test_a_member_serves_if_it_cannot_ask_for_its_free_space_and_processors(tmp_path: Path) -> None:
    class Denied(Etcd):
        def command(self) -> list[str]:
            return [*under("statfs"), *under("sched_getaffinity"), *super().command()]

    with closing(Denied(tmp_path, autopilot="true")) as member:
        with pyetcd.connect(member.client_url) as client:
            client.put("key", "value")
        assert member.stop() == -signal.SIGTERM


@pytest.mark.parametrize(("name", "absent"), [("reboot", 1), ("mincore", 0)])
def test_missing_pages_are_seen_unless_the_filter_forbids_it(name: str, absent: int, tmp_path: Path) -> None:
    command = [*under(name), sys.executable, "-c", COUNT_ABSENT, str(tmp_path / "sparse")]
    assert int(subprocess.check_output(command)) == absent


@pytest.mark.parametrize("flag", ["--name=default", "--enable-distributed-tracing", "--autopilot"])
def test_a_start_without_threads_names_the_cause_and_the_remedy(flag: str, tmp_path: Path) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    urls = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}"]
    command = [*under("clone3"), str(ETCD), *urls, "--listen-peer-urls=http://127.0.0.1:0", flag]
    ended = subprocess.run(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True, timeout=60, check=False)
    assert ended.returncode == 1, ended.stderr
    assert "Traceback" not in ended.stderr
    last = json.loads(ended.stderr.splitlines()[-1])
    assert last["error"].startswith("cannot start a thread")
    assert "20.10.10" in last["remedy"]
