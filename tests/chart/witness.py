"""A client that writes all the time, and notes when the members that run are no quorum."""

from __future__ import annotations

import json
import threading
import uuid
from base64 import b64encode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count

from tests.chart.stage import Site

PAUSE_SECONDS = 1.0
PUT_SECONDS = 5.0
LIST_SECONDS = 30.0


class Witness:
    """Set `is_small` while a cluster of one or two is wanted, which no restart leaves a quorum."""

    def __init__(self, site: Site) -> None:
        self.is_small = False
        self.acknowledged: set[str] = set()
        self.outages: list[str] = []
        self._site = site

    def await_write(self, writes: int = 1) -> None:
        enough = len(self.acknowledged) + writes + 1  # one may be under way
        self._site.until(lambda: self.outages or len(self.acknowledged) >= enough, "a write")
        assert not self.outages, self.outages[0]

    def write(self, ending: threading.Event) -> None:
        run = uuid.uuid4().hex[:6]
        for number in count():
            if ending.wait(PAUSE_SECONDS):
                return
            held = self._site.held()
            pods = [pod for name, pod in self._site.member_pods().items() if name not in held]
            key = f"witness/{run}/{number}"
            body = json.dumps({"key": b64encode(key.encode()).decode()})
            if pods and pods[number % len(pods)].get("client", "/v3/kv/put", PUT_SECONDS, body):
                self.acknowledged.add(key)

    def watch(self, ending: threading.Event) -> None:
        while not ending.wait(PAUSE_SECONDS):
            if self._outage() and (outage := self._outage()):  # a look is not atomic
                self.outages.append(outage)

    def _outage(self) -> str:
        voters = {
            name: {
                each["peerURLs"][0].split("/")[2].split(".")[0]
                for each in json.loads(text) or ()
                if not each.get("isLearner")
            }
            for name, pod in self._site.member_pods().items()
            if (text := pod.get("peer", "/members", LIST_SECONDS))
        }
        stands = any(
            len(each & voters.keys()) > len(each) // 2 for name, each in voters.items() if name in each
        )
        is_excused = self.is_small and all(len(each) < 3 for each in voters.values())
        return "" if stands or is_excused else f"no quorum runs; the members that answer list {voters}"


@contextmanager
def witnessed(site: Site) -> Iterator[Witness]:
    """Check that the quorum stands throughout, and that in the end each running member has all writes."""
    witness, ending = Witness(site), threading.Event()
    with ThreadPoolExecutor() as threads:
        runs = [threads.submit(each, ending) for each in (witness.write, witness.watch)]
        try:
            witness.await_write()
            yield witness
            witness.await_write()
        finally:
            ending.set()
            for run in runs:
                run.result()
    for pod in site.member_pods().keys() - site.held():
        assert witness.acknowledged <= set(
            site.ctl(pod, "get", "witness/", "--prefix", "--keys-only").split()
        )
