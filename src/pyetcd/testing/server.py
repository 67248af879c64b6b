"""One member under test."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import time
import weakref
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Final, Self, Unpack, cast

from pyetcd.base.quorum import quorum_of
from pyetcd.server.launching import Addressed, Setting, anchored, command_line, free_port
from pyetcd.testing.access import Access
from pyetcd.testing.channel import READY
from pyetcd.testing.faults import ClientFaults
from pyetcd.testing.process import NoAnswer, NotReady, Process

if TYPE_CHECKING:
    from pyetcd.client.aio.client import AsyncClient
    from pyetcd.client.blocking.client import Client
    from pyetcd.client.config import Options

START_SECONDS: Final = 60.0
STOP_SECONDS: Final = 30.0
LEADER_SECONDS: Final = 30.0
_CONFIRM_SECONDS: Final = 1.0  # a member that takes longer to confirm its leadership is asked again later
_RETRY_SECONDS: Final = 0.02


class Server(Addressed, ClientFaults):
    """One member in a subprocess.

    Flags are etcd's, with underscores for dashes, and override the defaults set here. `unsafe_no_fsync` is on
    by default, since test data need not survive a power cut.

    With `tls`, it demands TLS and client certificates. `users` turns authentication on, and gives each name
    the prefix that it may read and write.
    """

    def __init__(
        self,
        data_dir: str | os.PathLike[str],
        *,
        tls: bool = False,
        users: Mapping[str, str] | None = None,
        **flags: Setting,
    ) -> None:
        self._ports: Final = ExitStack()
        weakref.finalize(self, self._ports.close)
        self._access: Final = Access(tls, users)
        super().__init__(self._access.flags() | flags)
        self.data_dir: Final = Path(anchored(data_dir))
        self.name: Final = str(self._flags.get("name", "default"))
        self._clients: Final = ExitStack()
        self._process: Process | None = None
        self._last_log = ""
        self._has_added_users = False
        self._members: Sequence[Server] = [self]  # all members of its cluster
        self._cut_off: Sequence[str] = ()  # the peer URLs beyond a partition

    def _free_port(self) -> int:
        """Reserve a port until `close`, so that no parallel test takes it while the member is down.

        Linux lets the member listen on a port that is only bound, and assigns that port to nobody else.
        """
        if sys.platform != "linux":
            return free_port()
        holder = self._ports.enter_context(socket.socket())
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        return int(holder.getsockname()[1])

    def __repr__(self) -> str:
        return f"<Server {self.name} at {self.client_url}>"

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.running

    @property
    def pid(self) -> int:
        assert self._process is not None, "it has not been started"
        return self._process.pid

    def log(self) -> str:
        """Return the last lines of the server's output."""
        return self._process.log() if self._process is not None else self._last_log

    def client_options(self, **options: Unpack[Options]) -> Options:
        """Return `options` with the certificates and the password that `pyetcd.connect` needs here."""
        return self._access.options(options)

    def async_client(self, **options: Unpack[Options]) -> AsyncClient:
        """Return a new asyncio client of this member, for `async with`."""
        return super().async_client(**self.client_options(**options))

    def client(self, **options: Unpack[Options]) -> Client:
        """Return a new client of this member. `close` closes it."""
        client = super().client(**self.client_options(**options))
        self._clients.callback(self._close_client, client)
        return client

    def _close_client(self, client: Client) -> None:
        """Close a client of this member. Without a quorum, do not wait to revoke its leases."""
        client.close(timeout=None if self._has_quorum else 0)

    @property
    def _has_quorum(self) -> bool:
        reached = [each for each in self._members if each.running and each.peer_url not in self._cut_off]
        return self.running and len(reached) >= quorum_of(len(self._members))

    def _join(self, members: Sequence[Server]) -> None:
        """Make this one of the members of a new cluster, before its first start."""
        self._members = members

    def _cut_off_from(self, others: Sequence[Server]) -> None:
        """Lose the network to these members too. `Cluster.partition` does so on both sides."""
        self._cut_off = [*self._cut_off, *(other.peer_url for other in others)]
        self._ask("cut_off", self._cut_off)

    def _reconnect(self) -> None:
        """End this member's side of all partitions. `Cluster.heal` does so on all members."""
        self._cut_off = ()
        self._ask("cut_off", ())

    # Starting and stopping

    def start(self, timeout_seconds: float = START_SECONDS) -> Self:
        """Start the member and wait until it serves, or raise NotReady. A restart keeps its data and URLs."""
        self.launch()
        self.wait_ready(timeout_seconds)
        return self

    def launch(self) -> None:
        """Start the process and do not wait: members of a new cluster wait for each other."""
        assert not self.running, "it has been started"
        self.kill()  # releases a process that has exited by itself
        self._process = Process(self._arguments(), self._cut_off)

    def wait_ready(self, timeout_seconds: float = START_SECONDS) -> None:
        """Wait until the member serves. If it exits or times out, kill it and raise NotReady."""
        self._wait(READY, timeout_seconds)
        if self._access.has_users and not self._has_added_users:
            with self.client(timeout=timeout_seconds) as client:
                self._access.add_users(client)
            self._has_added_users = True

    def _wait(self, stage: bytes, timeout_seconds: float) -> None:
        assert self._process is not None, "it has not been started"
        try:
            self._process.expect(stage, timeout_seconds)
        except NoAnswer as error:
            self.kill()
            raise NotReady(f"etcd did not get ready: {error}; it printed:\n{self.log()}") from None

    def stop(self, timeout_seconds: float = STOP_SECONDS) -> None:
        """Shut down gracefully (SIGTERM)."""
        self._end(signal.SIGTERM, timeout_seconds)

    def kill(self) -> None:
        """Kill the process (SIGKILL) to simulate a crash."""
        self._end(signal.SIGKILL, STOP_SECONDS)

    def restart(self) -> None:
        """Stop and start on the same data, at the same URLs."""
        self.stop()
        self.start()

    def close(self) -> None:
        """Close the clients from `client`, kill the member if it still runs, and release its ports."""
        with self._ports:
            try:
                self._clients.close()
            finally:
                self.kill()

    def _end(self, how: signal.Signals, timeout_seconds: float) -> None:
        process = self._process
        if process is None:
            return
        in_time = process.end(how, timeout_seconds)
        self._last_log, self._process = process.log(), None
        if not in_time:
            raise subprocess.TimeoutExpired("etcd", timeout_seconds, self._last_log)

    def _arguments(self) -> list[str]:
        settings: dict[str, Setting] = {
            "data_dir": str(self.data_dir),
            "listen_client_urls": self.client_url,
            "advertise_client_urls": self.client_url,
            "listen_peer_urls": self.peer_url,
            "initial_advertise_peer_urls": self.peer_url,
            "initial_cluster": ",".join(f"{member.name}={member.peer_url}" for member in self._members),
            "unsafe_no_fsync": True,
            **self._flags,
        }
        return command_line(settings)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            self._clients.close()
            self.stop()
        finally:
            self.close()

    # Steering

    def advance(self, seconds: float) -> None:
        """Let `seconds` pass for every lease, without a renewal. Expired leases are gone on return.

        Their holders in this process know it by then.
        """
        from pyetcd.client.aio import leases as async_leases
        from pyetcd.client.blocking import leases

        if not seconds >= 0:
            raise ValueError(f"time cannot advance by {seconds} seconds")
        expired = cast("list[int] | None", self._leader()._ask("advance", float(seconds)))
        if expired is None:
            raise RuntimeError("the leader stopped or changed while time advanced")
        leases.report_expiry(expired)
        async_leases.report_expiry(expired)

    def compact(self, revision: int | None = None, **options: Unpack[Options]) -> int:
        """Discard the history before `revision`, by default the current one, and return that revision."""
        from pyetcd.client.errors import Compacted

        with self._leader().client(**options) as client:
            if revision is None:
                revision = client.maintenance.status().revision
            with suppress(Compacted):
                client.compact(revision, physical=True)
        return revision

    def _leader(self, timeout_seconds: float = LEADER_SECONDS) -> Server:
        """Wait until a quorum of its cluster confirms a leader, and return that. Raise TimeoutError."""
        deadline = time.monotonic() + timeout_seconds
        while running := [member for member in self._members if member.running]:
            for member in running:
                if member._ask("leads", timeout_seconds=_CONFIRM_SECONDS):
                    return member
            if time.monotonic() >= deadline:
                counts = f"{len(running)} of {len(self._members)} members run"
                raise TimeoutError(f"no leader has a quorum after {timeout_seconds:g} s; {counts}")
            time.sleep(_RETRY_SECONDS)
        raise RuntimeError("there is no leader, because no member is running")

    def _ask(self, method: str, *arguments: object, timeout_seconds: float = LEADER_SECONDS) -> object:
        """Call a method of the member's `Control`. Return None if the member is down or does not answer."""
        if self._process is not None:
            with suppress(NoAnswer):
                return self._process.ask(method, *arguments, timeout_seconds=timeout_seconds)
        return None
