"""The threads that feed `top`: one drives the observer, and one watches all keys."""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from threading import Thread

from pyetcd.cli.etcdctl.connection.client import Client
from pyetcd.cli.etcdctl.connection.watcher import WatchRunner
from pyetcd.cli.etcdctl.extensions.hot_prefixes import HotPrefixes
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import Exit
from pyetcd.explore.observing.observer import Observer
from pyetcd.proto.lite import Message

ALL_KEYS = b"\0"


class Worker(ABC):
    """Repeats a round in its own thread, at most every `interval` seconds, until the process ends."""

    def __init__(self, interval: float) -> None:
        Thread(target=self._run, args=(interval,), daemon=True).start()

    def _run(self, interval: float) -> None:
        while True:
            due = time.monotonic() + interval
            self._round()
            time.sleep(max(0.0, due - time.monotonic()))

    @abstractmethod
    def _round(self) -> None: ...


class Polling(Worker):
    def __init__(self, observer: Observer, interval: float) -> None:
        self.observed = observer.latest()
        self._observer = observer
        super().__init__(interval)

    def _round(self) -> None:
        self.observed = self._observer.glance()


class ChangeWatch(Worker):
    """Watches all keys to find the hottest prefixes. If the watch fails or is denied, `failure` says why."""

    def __init__(self, settings: Settings, depth: int, interval: float) -> None:
        self.prefixes = HotPrefixes(depth, time.monotonic())
        self.failure = ""
        self._settings = settings
        super().__init__(interval)

    def _round(self) -> None:
        request = Message("etcdserverpb.WatchCreateRequest", key=ALL_KEYS, range_end=ALL_KEYS)
        try:
            client = Client(self._settings, logger="")
            for answer in WatchRunner(client, request, has_leader=False).answers():
                self.failure = answer.error
                self.prefixes.count([event.kv.key for event in answer.events])
            client.close()
        except Exit as refused:
            self.failure = refused.message or ""
