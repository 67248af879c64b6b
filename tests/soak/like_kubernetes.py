"""Kubernetes' kind of load: guarded updates, events on shared leases, paged lists, and a watch cache."""

from __future__ import annotations

import random
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pyetcd
from pyetcd.client.txn import mod_revision, put, when
from tests.support.waiting import until

USER = "apiserver"
PREFIX = "/registry/"
PODS, EVENTS = f"{PREFIX}pods/", f"{PREFIX}events/"
POD_COUNT, POD_BYTES = 2000, 4000
UPDATES_A_STEP, EVENTS_A_STEP = 10, 3
STEPS_A_LIST = 30
PAUSE_SECONDS = 0.1
EVENT_TTL, OWN_TTL = 10, 30
CACHE_SECONDS = 60
OF_FAULTS = (pyetcd.Unavailable, pyetcd.OutcomeUnknown)


def add_user(root: pyetcd.Client) -> None:
    root.auth.add_role(USER)
    root.auth.grant_permission(USER, "readwrite", PREFIX, prefix=True)
    root.auth.add_user(USER, "unused")
    root.auth.grant_role(USER, USER)


class ApiServer:
    """Its cache and its own lease must last as long as its client, through all faults."""

    def __init__(self, client: pyetcd.Client, seed: int) -> None:
        self.steps = Counter[str]()  # by their outcome
        self._client = client
        self._random = random.Random(seed)
        self._written = {  # the last acknowledged revision of each pod
            key: client.put(key, self._random.randbytes(POD_BYTES)).revision
            for key in (f"{PODS}{number}" for number in range(POD_COUNT))
        }
        self._cache = client.mirror(PREFIX)
        self._lease = client.lease(OWN_TTL)
        client.put(f"{PREFIX}masterleases/1", "", lease=self._lease)

    @contextmanager
    def working(self) -> Iterator[None]:
        stopping, before = threading.Event(), dict(self._written)
        with ThreadPoolExecutor(1) as thread:
            work = thread.submit(self._work, stopping)
            try:
                yield
            finally:
                stopping.set()
            work.result()
        assert self._written != before, "no guarded update has succeeded"

    def check(self) -> None:
        """Fail if the lease or an acknowledged update is lost, or if the cache differs from the store."""
        self._lease.check()
        revision = self._client.put(f"{PREFIX}health", "").revision
        assert self._cache.wait_revision(revision, timeout=CACHE_SECONDS), "the cache does not catch up"
        cached = self._cache.snapshot()
        stored = self._client.list(PREFIX, revision=cached.revision)
        assert dict(cached) == {item.key: item for item in stored}, "the cache differs from the store"
        lost = [key for key, written in self._written.items() if cached[key].mod_revision < written]
        assert not lost, f"acknowledged updates are lost: {lost}"

    def check_expiry(self) -> None:
        """Fail unless the last events go with their leases."""
        until(lambda: not self._client.list(EVENTS), "the expiry of the events", 3 * EVENT_TTL)

    def _work(self, stopping: threading.Event) -> None:
        while not stopping.wait(PAUSE_SECONDS):
            began = time.monotonic()
            try:
                self._step()
            except pyetcd.LeaseNotFound:
                assert time.monotonic() - began >= EVENT_TTL, "a lease has ended early"
                self.steps["LeaseNotFound"] += 1
            except OF_FAULTS as error:
                self.steps[type(error).__name__] += 1
            else:
                self.steps["ok"] += 1

    def _step(self) -> None:
        lease = self._client.leases.grant(EVENT_TTL)
        for number in range(EVENTS_A_STEP):
            self._client.put(f"{EVENTS}{lease}.{number}", bytes(500), lease=lease)
        for key in self._random.sample(list(self._written), UPDATES_A_STEP):
            is_unchanged = mod_revision(key) == self._cache[key].mod_revision
            if result := self._client.txn(
                when(is_unchanged).then(put(key, self._random.randbytes(POD_BYTES)))
            ):
                self._written[key] = result.revision
        if self.steps.total() % STEPS_A_LIST == 0:
            assert len(self._client.list(PODS, page_size=500)) == POD_COUNT
