"""A refused start logs etcd's message, exits with 1, and creates no data directory."""

from __future__ import annotations

import errno
import json
import shutil
import socket
import subprocess
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import pyetcd
from pyetcd.server.refusals import REFUSALS, heading
from tests.interop.servers import ETCD, Etcd, free_port
from tests.server.call_filter import under
from tests.support.missing import need_program


def refused(data: Path, client_url: str, *flags: str, before: Sequence[str] = ()) -> dict[str, object]:
    """The last line of a start that ended. `before` precedes its command."""
    urls = [f"--listen-client-urls={client_url}", f"--advertise-client-urls={client_url}"]
    command = [str(ETCD), f"--data-dir={data}", "--listen-peer-urls=http://127.0.0.1:0", *urls, *flags]
    ended = subprocess.run([*before, *command], stderr=subprocess.PIPE, text=True, timeout=60, check=False)
    assert ended.returncode == 1, ended.stderr
    assert not data.exists()
    last: dict[str, object] = json.loads(ended.stderr.splitlines()[-1])
    assert last["level"] == "fatal"
    return last


def test_a_port_in_use(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        last = refused(tmp_path / "d", f"http://127.0.0.1:{port}")
    assert last["msg"] == "discovery failed"
    assert last["error"] == f"listen tcp 127.0.0.1:{port}: bind: address already in use"


def test_a_certificate_that_is_not_there(tmp_path: Path) -> None:
    missing = tmp_path / "nobody.pem"
    url = f"https://127.0.0.1:{free_port()}"
    last = refused(tmp_path / "d", url, f"--cert-file={missing}", f"--key-file={missing}")
    assert str(missing) in str(last["error"])


def test_a_limit_of_descriptors_that_leaves_none_for_clients(tmp_path: Path) -> None:
    limit = ["prlimit", "--nofile=150"]  # with a `preexec_fn`, gRPC's threads can abort the forked child
    last = refused(tmp_path / "d", f"http://127.0.0.1:{free_port()}", before=limit)
    assert last["msg"] == "file descriptor limit of etcd process is too low; please set higher"
    assert (last["limit"], last["recommended-limit"]) == (150, 150)


def test_a_limit_of_descriptors_that_leaves_none_for_the_loop(tmp_path: Path) -> None:
    last = refused(tmp_path / "d", f"http://127.0.0.1:{free_port()}", before=["prlimit", "--nofile=8"])
    assert "Too many open files" in str(last["error"])
    assert "ulimit -n" in str(last["remedy"])


def test_a_filter_that_denies_the_loop_its_sockets(tmp_path: Path) -> None:
    need_program("systemd-analyze", "systemd")  # which brings libseccomp
    last = refused(tmp_path / "d", f"http://127.0.0.1:{free_port()}", before=under("socketpair"))
    assert "socketpair: Operation not permitted" in str(last["error"])
    assert "filter of system calls" in str(last["remedy"])


def test_failures_of_our_own_are_not_called_discovery() -> None:
    assert heading(OSError(errno.ENOSPC, "full")) == "the data directory cannot be used"
    assert heading(OSError(errno.EPERM, "--memory-mlock")) == "failed to start"
    assert not issubclass(KeyError, REFUSALS), "a bug is logged as unforeseen, with its traceback"


def test_the_command_that_a_database_without_a_log_is_refused_with_works(tmp_path: Path) -> None:
    with closing(Etcd(tmp_path / "old")) as old:
        with pyetcd.connect(old.client_url) as client:
            client.put("key", "value")
        old.stop()
    shutil.rmtree(tmp_path / "old/data/member/wal")
    forced = [*old.command(), "--force-new-cluster"]
    ended = subprocess.run(forced, stderr=subprocess.PIPE, text=True, timeout=60, check=False)
    advice = json.loads(ended.stderr.splitlines()[-1])["error"].partition("etcdutl ")[2]
    subprocess.run([f"{ETCD}utl", *advice.replace("NEW-DIRECTORY", "data").split()], cwd=tmp_path, check=True)
    with closing(Etcd(tmp_path)) as new, pyetcd.connect(new.client_url) as client:
        assert client.get("key") is not None
