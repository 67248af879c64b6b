"""`--audit-log-path` may name standard output or standard error."""

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

import pyetcd
from tests.support.ports import free_port


@contextmanager
def audited(directory: Path, path: str) -> Iterator[tuple[subprocess.Popen[str], pyetcd.Client]]:
    """Run a member whose standard streams are pipes."""
    url = f"http://127.0.0.1:{free_port()}"
    command = [
        Path(sys.executable).with_name("etcd"),
        "--data-dir=data",
        f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}",
        f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
        f"--audit-log-path={path}",
    ]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=directory, stdout=pipe, stderr=pipe, text=True) as member:
        try:
            with pyetcd.connect(url, timeout=60) as client:
                client.get("started")
                yield member, client
        finally:
            member.kill()


@pytest.mark.parametrize("path", ["stdout", "stderr"])
def test_the_lines_go_to_that_stream_and_to_no_file(tmp_path: Path, path: str) -> None:
    with audited(tmp_path, path) as (member, client):
        client.put("audited", "value")
        member.terminate()
        streams = dict(zip(("stdout", "stderr"), member.communicate(), strict=True))
    for name, text in streams.items():
        requests = [json.loads(line).get("request") for line in text.splitlines()]
        keys = [request.get("key") for request in requests if isinstance(request, dict)]
        assert ("audited" in keys) == (name == path)
    assert [each.name for each in tmp_path.iterdir()] == ["data"]


@pytest.mark.parametrize("path", ["stdout", "/dev/fd/1"])
def test_a_stalled_reader_holds_up_neither_calls_nor_the_exit(tmp_path: Path, path: str) -> None:
    with audited(tmp_path, path) as (member, client):
        for _ in range(500):  # more lines than a pipe holds
            client.get("k" * 200)
        member.terminate()
        assert "the last lines of the audit log are lost" in member.stderr.read()
        assert member.wait() == -signal.SIGTERM
