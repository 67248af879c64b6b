"""Runs a complete member inside a Python process, in a thread with its own event loop.

    with embed.Member("/var/lib/app/etcd") as member, member.client() as client:
        client.put("key", "value")

* The settings are the executable's flags, with underscores for dashes, read by the same parser:
  `quota_backend_bytes=1 << 30`, `auto_compaction_retention="1h"`. `ETCD_*` variables are ignored.
  None stands for the default. Relative paths start at the working directory at the time of construction.
* By default, the member listens on free ports of 127.0.0.1.
* The separate loop lets the member send heartbeats while the program computes, and keeps it from blocking the
  program's loop. Both share the GIL, so holding it for longer than the election timeout delays elections.
* Log lines go to the standard library's logger `pyetcd`, one JSON object each, unless `log_outputs` is set.
  The level and outputs are process-wide, so the member that starts last sets them.
* Exiting without `stop` is a crash for the member. No acknowledged write is lost.
* After a fork, the member stays with the parent. The child can use it as a client (see `forks`).

Start at `Member` below.
"""

from __future__ import annotations

import asyncio
import logging
import os
import resource
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from types import TracebackType
from typing import Final, Self

from pyetcd.base import logs
from pyetcd.base.runtime.loop import THREADS, Loop
from pyetcd.config.assemble import from_settings, with_defaults
from pyetcd.config.checks import ConfigError, check_start, validate
from pyetcd.config.flags import FlagError, HelpWanted, parse_arguments
from pyetcd.config.memory_limit import memory_limit_bytes
from pyetcd.config.no_effect import warn_of_no_effect
from pyetcd.config.server_config import ServerConfig
from pyetcd.embed.daemon_pool import DaemonPool
from pyetcd.embed.forks import kept_from_children
from pyetcd.server.data_dir import DataDirLayoutError, look_at_data_dir
from pyetcd.server.launching import PORT_TAKEN, PORTS_TRIED_MAX, Addressed, Setting, anchored, command_line
from pyetcd.server.log_setup import set_up_logs
from pyetcd.server.run import run
from pyetcd.store.storage.files import OsFiles

START_SECONDS: Final = 60.0
STOP_SECONDS: Final = 60.0
_POLL_SECONDS: Final = 0.05
_BEGINNINGS: Final = ("initial_cluster", "discovery_token", "discovery_srv")
_PYTHON_LEVELS: Final = (logging.DEBUG, logging.INFO, logging.WARNING, logging.ERROR, logging.CRITICAL)


class StartFailed(Exception):
    """The member could not start with its settings, data or environment. The message is etcd's."""


class Member(Addressed):
    """An embedded member. Its URLs are available before `start`, and it can be restarted after `stop`."""

    def __init__(self, data_dir: str | os.PathLike[str], **flags: Setting) -> None:
        super().__init__(flags)
        self.data_dir: Final = anchored(data_dir)
        self._thread: threading.Thread | None = None
        self._host = _Thread()
        self._has_served = False
        self._pid = 0  # of the process that runs the thread

    @property
    def running(self) -> bool:
        # After a fork from C, Python still takes the parent's threads for alive.
        return self._thread is not None and self._thread.is_alive() and self._pid == os.getpid()

    def start(self, timeout_seconds: float = START_SECONDS) -> Self:
        """Start and wait until the member serves. Raise StartFailed, or TimeoutError (say, for no quorum)."""
        for tries_left in reversed(range(PORTS_TRIED_MAX)):
            try:
                _start([self], timeout_seconds)
                return self
            except StartFailed as error:
                if PORT_TAKEN not in str(error) or not self._may_move or not tries_left:
                    raise
                self._choose_ports()  # another process took a port first
        raise AssertionError("the last try returns or raises")

    @property
    def _may_move(self) -> bool:
        """Whether we chose a port, and no client knows it yet."""
        return not self._has_served and not {"listen_client_urls", "listen_peer_urls"} <= self._flags.keys()

    def _launch(self) -> None:
        assert not self.running, "it has been started"
        config = configured(self._arguments())
        self._host, self._pid = _Thread(), os.getpid()
        self._thread = threading.Thread(target=self._host.run, args=(config,), name="pyetcd", daemon=True)
        self._thread.start()

    def _serves(self, wait_seconds: float) -> bool:
        """Return whether the launched member serves within this time. Raise StartFailed if it has ended."""
        host = self._host
        if host.decided.wait(wait_seconds) and not host.serves:
            raise StartFailed(str(host.failure or "the member was stopped")) from host.failure
        self._has_served = self._has_served or host.serves
        return host.serves

    def stop(self, timeout_seconds: float = STOP_SECONDS) -> None:
        """Transfer leadership, end open requests and shut down. Raise TimeoutError if that takes too long."""
        thread = self._thread
        if thread is None or not self.running:
            return
        self._host.end()
        thread.join(timeout_seconds)
        if thread.is_alive():
            raise TimeoutError(f"the member has not ended after {timeout_seconds:g} s")

    @property
    def failure(self) -> BaseException | None:
        """The error that stopped the member unexpectedly, such as a full disk, or None."""
        return self._host.failure

    def _arguments(self) -> list[str]:
        given: dict[str, Setting] = {"data_dir": self.data_dir, **self._flags}
        given["listen_client_urls"], given["listen_peer_urls"] = self.client_url, self.peer_url
        given.setdefault("advertise_client_urls", self.client_url)
        given.setdefault("initial_advertise_peer_urls", self.peer_url)
        if not any(name in given for name in _BEGINNINGS):
            advertised = str(given["initial_advertise_peer_urls"]).split(",")
            name = given.get("name", "default")
            given["initial_cluster"] = ",".join(f"{name}={url}" for url in advertised)
        return command_line(given)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    async def __aenter__(self) -> Self:
        starting = asyncio.get_running_loop().run_in_executor(None, self.start)
        try:
            return await asyncio.shield(starting)
        except asyncio.CancelledError:
            while self.running or not starting.done():  # `start` may not have launched the member yet
                await asyncio.to_thread(self.stop)
                await asyncio.wait([starting], timeout=_POLL_SECONDS)
            raise

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await asyncio.to_thread(self.stop)


@contextmanager
def together(*members: Member, timeout_seconds: float = START_SECONDS) -> Iterator[None]:
    """Run members that need each other for a quorum. If one fails to start, stop all and raise as `start`."""
    with _start(members, timeout_seconds):
        yield


def _start(members: Sequence[Member], timeout_seconds: float) -> ExitStack:
    """Start the members and wait until all serve. Closing the result stops them."""
    deadline = time.monotonic() + timeout_seconds
    with ExitStack() as running:
        for member in members:
            member._launch()  # noqa: SLF001
            running.callback(member.stop)
        while members := [member for member in members if not member._serves(_POLL_SECONDS)]:  # noqa: SLF001
            if time.monotonic() >= deadline:
                raise TimeoutError(f"the member does not serve after {timeout_seconds:g} s")
        return running.pop_all()


def configured(arguments: list[str]) -> ServerConfig:
    """Parse and validate a command line, and set up logging. Raise StartFailed with etcd's message."""
    try:
        settings = parse_arguments(arguments)
        config = from_settings(settings)
        if "log-outputs" in settings.given:
            set_up_logs(config.logging)
        else:
            logs.setup(logs.level_named(config.logging.level or "info") or "info", "json", [Lines()])
        validate(config)
        warn_of_no_effect(config)
        config = with_defaults(config, "", memory_limit_bytes())
        look_at_data_dir(OsFiles(), config.data_dir)
        check_start(config)
    except (FlagError, HelpWanted, ConfigError, DataDirLayoutError) as error:
        raise StartFailed(str(error)) from error
    return config


class _Loop(Loop):
    """A loop that also runs and closes after the main thread has returned."""

    def __init__(self) -> None:
        super().__init__()
        self._pool: Final = DaemonPool(THREADS, "etcd-loop")
        self.set_default_executor(self._pool)

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:
        self._pool.shutdown()  # uvloop starts a thread for this, which Python refuses as it shuts down


class _Thread:
    """The `Host` of an embedded member. `decided` is set once the member serves or has ended."""

    def __init__(self) -> None:
        self.decided: Final = threading.Event()
        self.serves = False
        self.failure: BaseException | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._end: Callable[[], object] | None = None
        self._lock: Final = threading.Lock()
        self._ending = False

    def run(self, config: ServerConfig) -> None:
        try:
            with kept_from_children(config), asyncio.Runner(loop_factory=_Loop) as runner:
                runner.run(self._run(config))
        except BaseException as error:  # every error must reach the caller
            self.failed(error)
        finally:
            with self._lock:
                self._loop = None
            self.decided.set()

    async def _run(self, config: ServerConfig) -> None:
        loop = asyncio.get_running_loop()
        task = asyncio.ensure_future(run(config, self, DaemonPool))
        with self._lock:
            self._loop = loop
            self._end = task.cancel  # a member that is still waiting for peers needs no graceful stop
            if self._ending:
                task.cancel()
        try:
            await task
        except asyncio.CancelledError:
            if not self._ending:
                raise

    def end(self) -> None:
        """Ask the member to stop. This is safe from any thread, at any time."""
        with self._lock:
            self._ending = True
            if self._loop is not None and self._end is not None:
                self._loop.call_soon_threadsafe(self._end)

    def descriptors(self) -> int:
        return resource.getrlimit(resource.RLIMIT_NOFILE)[0]  # only the host program may raise its limit

    def passed_sockets(self) -> list[socket.socket]:
        return []

    def started(self, loop: asyncio.AbstractEventLoop, end: Callable[[int], None]) -> None:
        with self._lock:
            self._end = lambda: end(0)
            if self._ending:
                end(0)

    def loaded(self) -> None:
        pass

    def ready(self) -> None:
        self.serves = True
        self.decided.set()

    def failed(self, error: BaseException) -> None:
        if self.failure is None:
            self.failure = error


class Lines:
    """A `logs` sink that forwards lines to the standard library's `logging`."""

    def __init__(self) -> None:
        self._logger: Final = logging.getLogger("pyetcd")

    def write(self, level: int, line: bytes) -> bool:
        if self._logger.isEnabledFor(_PYTHON_LEVELS[level]):
            self._logger.log(_PYTHON_LEVELS[level], "%s", line.decode("utf-8", "replace").rstrip("\n"))
        return True

    def takes(self, line: bytes) -> bool:
        return True

    def close(self) -> None:
        pass
