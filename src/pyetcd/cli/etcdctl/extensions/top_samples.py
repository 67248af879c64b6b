"""Collects the data for `top`.

Each endpoint has its own polling thread, so a dead one does not delay the others. One more thread watches all
keys.

A poll requests the status, the member list, an absent key and the metrics. The key is read linearizably,
which needs a quorum. The metrics come over HTTP and are the only source of read and write counts. A failed
request leaves its values unknown. An endpoint that returns no status counts as unreachable.
"""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from threading import Event, Thread

from pyetcd.cli.etcdctl.connection.client import CallError, Client, Deadline
from pyetcd.cli.etcdctl.connection.watcher import WatchRunner
from pyetcd.cli.etcdctl.extensions.hot_prefixes import HotPrefixes
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import Exit
from pyetcd.doctor.scrapes import Scrape, scrape
from pyetcd.explore.metrics import METRICS, Rates, Unknown
from pyetcd.former_names import renamed
from pyetcd.net.endpoints import Target
from pyetcd.proto.lite import Message

PERMISSION_DENIED = "etcdserver: permission denied"
ALL_KEYS = b"\0"
READ_SECONDS_MIN = 1.0


class EndpointPoll:
    """The result of one poll of an endpoint.

    It has either a `status` or an `error`. `at` is a monotonic time. Times are in seconds, or None if
    unknown. `counters` come from the `metrics`.
    """

    __slots__ = ("at", "counters", "error", "members", "metrics", "read_seconds", "status")

    def __init__(
        self,
        at: float,
        status: Message | None = None,
        *,
        error: str = "",
        members: list[Message] | None = None,
        read_seconds: float | None = None,
        counters: dict[str, float] | None = None,
        metrics: Scrape | None = None,
    ) -> None:
        self.at = at
        self.status = status
        self.error = error
        self.members = members or []
        self.read_seconds = read_seconds
        self.counters = counters or {}
        self.metrics = metrics or Scrape()


class Seen(Rates[EndpointPoll]):
    """The last two polls of an endpoint. A poll that has not happened yet is None."""

    def __init__(
        self, endpoint: str, last: EndpointPoll | None = None, before: EndpointPoll | None = None
    ) -> None:
        super().__init__(last, before)
        self.endpoint = endpoint

    @property
    def status(self) -> Message | None:
        return None if self.last is None else self.last.status


class Worker(ABC):
    """A task that runs in its own thread until it is stopped."""

    def __init__(self) -> None:
        self.thread = Thread(target=self._run, daemon=True)
        self.thread.start()

    @abstractmethod
    def stop(self) -> None:
        """Ask the thread to end. It may finish its current call first."""

    @abstractmethod
    def _run(self) -> None: ...


class Asker(Worker):
    """Polls one endpoint every `interval` seconds. `twice` is set after the second poll."""

    def __init__(self, settings: Settings, endpoint: str, interval: float) -> None:
        self.seen = Seen(endpoint)
        self.twice = Event()
        self._settings = settings
        self._interval = interval
        self._client: Client | None = None
        self._stopped = Event()
        super().__init__()

    def stop(self) -> None:
        self._stopped.set()

    def _run(self) -> None:
        while not self._stopped.is_set():
            began = time.monotonic()
            last = self._round()
            self.seen = Seen(self.seen.endpoint, last, self.seen.last)
            if self.seen.before is not None:
                self.twice.set()
            self._stopped.wait(max(0.0, began + self._interval - time.monotonic()))
        if self._client is not None:
            self._client.close()

    def _round(self) -> EndpointPoll:
        at = time.monotonic()
        try:
            if self._client is None:
                self._client = Client(self._settings, [self.seen.endpoint], logger="")
            status = self._call("Maintenance/Status", Message("etcdserverpb.StatusRequest"))
        except CallError as error:
            return EndpointPoll(at, error=str(error))
        except Exit as refused:
            return EndpointPoll(at, error=refused.message or "")
        members, read_seconds, metrics = self._members(), self._read_seconds(), self._metrics()
        counters = {name: value for name in METRICS if (value := metrics.value(name)) is not None}
        return EndpointPoll(
            at, status, members=members, read_seconds=read_seconds, counters=counters, metrics=metrics
        )

    def _metrics(self) -> Scrape:
        assert self._client is not None, "there is one once a round has begun"
        settings = self._settings
        try:  # root's token adds the connections' users and prefixes
            return scrape(
                Target(self.seen.endpoint), settings.tls, settings.command_timeout, self._client.token
            )
        except Unknown:
            return Scrape()

    def _call(self, method: str, request: Message, seconds: float | None = None) -> Message:
        assert self._client is not None, "there is one once a round has begun"
        deadline = Deadline(self._settings.command_timeout if seconds is None else seconds)
        answer_type = f"{request.type.removesuffix('Request')}Response"
        return self._client.call(f"/etcdserverpb.{method}", request, answer_type, deadline, reads=True)

    def _members(self) -> list[Message]:
        try:
            answer = self._call("Cluster/MemberList", Message("etcdserverpb.MemberListRequest"))
        except CallError:
            return []
        return answer.children("members")

    def _read_seconds(self) -> float | None:
        began = time.monotonic()
        seconds = min(self._settings.command_timeout, max(self._interval, READ_SECONDS_MIN))
        try:
            self._call("KV/Range", Message("etcdserverpb.RangeRequest", key=b"health"), seconds)
        except CallError as error:
            if error.message != PERMISSION_DENIED:  # this error comes after the quorum check
                return None
        return time.monotonic() - began


class ChangeWatch(Worker):
    """Watches all keys to find the hottest prefixes.

    If the watch fails or is denied, `failure` says why, and the watch is retried every `interval` seconds.
    """

    def __init__(self, settings: Settings, depth: int, interval: float) -> None:
        self.prefixes = HotPrefixes(depth, time.monotonic())
        self.failure = ""
        self._settings = settings
        self._interval = interval
        self._watcher: WatchRunner | None = None
        self._stopped = Event()
        super().__init__()

    def stop(self) -> None:
        self._stopped.set()
        if self._watcher is not None:
            self._watcher.close()

    def _run(self) -> None:
        while not self._stopped.is_set():
            try:
                self._watch()
            except Exit as refused:
                self.failure = refused.message or ""
            self._stopped.wait(self._interval)

    def _watch(self) -> None:
        request = Message("etcdserverpb.WatchCreateRequest", key=ALL_KEYS, range_end=ALL_KEYS)
        client = Client(self._settings, logger="")
        self._watcher = WatchRunner(client, request, has_leader=False)
        if not self._stopped.is_set():  # `stop` may have run before the watcher existed
            for answer in self._watcher.answers():
                self.failure = answer.error
                self.prefixes.count([event.child("kv").data("key") for event in answer.events])
        client.close()


__getattr__ = renamed(globals(), Round="EndpointPoll")
