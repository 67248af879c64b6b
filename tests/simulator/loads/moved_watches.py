"""A load that watches as Go's client does, and checks that a moved watch misses and repeats no event."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from pyetcd.proto.retries import TURNED_AWAY
from pyetcd.proto.rpc_pb2 import WatchCreateRequest, WatchRequest, WatchResponse
from tests.clusters.history import Violation
from tests.simulator.rare_states import State, enter
from tests.simulator.world.client import CallFailed, Stream
from tests.simulator.world.machine import Machine
from tests.simulator.world.surroundings import Surroundings
from tests.simulator.world.wire import Headers

WATCH = "/etcdserverpb.Watch/Watch"
SILENCE_SECONDS = 30.0
PAUSE_SECONDS = 0.3


class GoWatch:
    """Watches all keys from now on, and resumes at the next endpoint whenever it is turned away.

    Like Go's client, it resumes at the revision of its creation, inclusive, until it has got an event.
    It has asked for no progress notices, so a response without events is a violation too.
    """

    def __init__(self, around: Surroundings, endpoints: Sequence[Machine], metadata: Headers = ()) -> None:
        self.attempts = 0
        self.reached = 0  # it has got all events up to this revision
        self._around = around
        self._endpoints = endpoints
        self._metadata = metadata
        self._resume_at = 0
        self._stream = self._open()

    @property
    def member(self) -> Machine:
        return self._endpoints[(self.attempts - 1) % len(self._endpoints)]

    def _open(self) -> Stream:
        self.attempts += 1
        stream = Stream(self._around, self.member.client_address, WATCH, self._metadata)
        create = WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=self._resume_at)
        stream.send(WatchRequest(create_request=create))
        return stream

    async def next_events(self, seconds: float = SILENCE_SECONDS) -> bool:
        """Wait for events. Return False if the watch is cancelled. Raises CallFailed or Violation."""
        end = self._around.world.now + seconds
        while True:
            try:
                message = await self._stream.receive(max(end - self._around.world.now, 0.0))
            except CallFailed as error:
                if error.message != TURNED_AWAY:
                    raise
                enter(State.WATCH_MOVED, self._resume_at)
                self._stream = self._open()
                continue
            response = WatchResponse.FromString(message)
            if response.canceled:
                return False
            self._note(response)
            if response.events:
                return True

    def _note(self, response: WatchResponse) -> None:
        if response.created:
            if not self._resume_at:
                self.reached = self._resume_at = response.header.revision
            return
        revisions = list(dict.fromkeys(event.kv.mod_revision for event in response.events))
        if not revisions or revisions != list(range(self.reached + 1, revisions[-1] + 1)):
            raise Violation(f"a watch at revision {self.reached} gets {revisions} from {self.member}")
        self.reached, self._resume_at = revisions[-1], revisions[-1] + 1

    def close(self) -> None:
        self._stream.close()


class MovedWatches:
    """Begins short watches at each member, so that a fault meets some before an event, and some after one."""

    def __init__(self, around: Surroundings, machines: Sequence[Machine]) -> None:
        self._around = around
        self._machines = machines
        self.is_stopped = False

    async def run(self) -> None:
        await asyncio.gather(*(self._watch_from(place) for place in range(len(self._machines))))

    async def _watch_from(self, place: int) -> None:
        while not self.is_stopped:
            watch = GoWatch(self._around, [*self._machines[place:], *self._machines[:place]])
            try:
                if await watch.next_events():
                    await watch.next_events()
            except CallFailed:
                pass
            finally:
                watch.close()
            await asyncio.sleep(PAUSE_SECONDS)
