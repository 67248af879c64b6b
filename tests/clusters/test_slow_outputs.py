"""A member keeps serving and leading while writes to its log output block, as on a hung disk."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import grpc
import pytest

from tests.clusters.cluster import until
from tests.clusters.conftest import Start

PUTS = 50


class Hanging:
    """A FIFO in the place of a log file: who writes waits for whoever reads."""

    def __init__(self, path: Path) -> None:
        os.mkfifo(path)
        self.path = path
        self._fd = os.open(path, os.O_RDWR | os.O_NONBLOCK)

    def read(self) -> bytes:
        got = b""
        try:
            while part := os.read(self._fd, 1 << 16):
                got += part
        except BlockingIOError:
            return got
        raise AssertionError("a FIFO that is held open has no end")

    def hang(self) -> None:
        """From now on it takes nothing until it is read."""
        for size in (4096, 1):
            try:
                while os.write(self._fd, b"\n" * size):
                    pass
            except BlockingIOError:
                pass

    def close(self) -> None:
        os.close(self._fd)


@contextmanager
def hanging(path: Path) -> Iterator[Hanging]:
    fifo = Hanging(path)
    try:
        yield fifo
    finally:
        fifo.close()


def test_a_leader_whose_log_file_hangs_leads_and_serves_on(start: Start, tmp_path: Path) -> None:
    cluster = start("ours", 3, heartbeat_interval=500, election_timeout=5000)
    with hanging(tmp_path / "etcd.log") as file:
        member = cluster.members[0]
        member.stop()
        member.flags["log-outputs"] = f"stderr,{file.path}"
        cluster.restart(member)
        cluster.move_leader(member)
        term = cluster.term()
        file.read()
        file.hang()
        with pytest.raises(grpc.RpcError, match="lease not found"):
            member.client.put(b"a", b"", lease=7)  # which gives it something to say
        for number in range(PUTS):
            member.client.put(b"%d" % number, b"")
        assert cluster.leader() is member
        assert cluster.term() == term
        assert member.output.wait("failed to apply request"), "the other output has it"
        until(lambda: b"failed to apply request" in file.read(), "what it had to say is in the file")
