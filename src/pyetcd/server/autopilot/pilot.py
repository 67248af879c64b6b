"""Assembles the autopilot around a member. It outlasts the member, which starts again to be healed."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING

from pyetcd.base.metrics import Registry
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.member import Member
from pyetcd.member.peer.port import Response
from pyetcd.member.peer.wire import PeerWire
from pyetcd.proto.plain_put import Request
from pyetcd.server.autopilot import id_requests
from pyetcd.server.autopilot.alarms import clear_alarms
from pyetcd.server.autopilot.gate import Gate
from pyetcd.server.autopilot.id_requests import IdRequest
from pyetcd.server.autopilot.logbook import Action, Logbook
from pyetcd.server.autopilot.rejoining import Rejoining
from pyetcd.server.autopilot.replacing import Replacing
from pyetcd.server.autopilot.slow_disk import leave_slow_disks
from pyetcd.server.autopilot.space import Space
from pyetcd.store.storage.files import Files

if TYPE_CHECKING:
    from pyetcd._native import HttpRequest, Meta

RENEW_SECONDS = 3600.0  # between two checks of the certificates

Renew = Callable[[], Awaitable[Sequence[str]]]  # renews the certificates that end soon, and names them


class Autopilot:
    """One process's autopilot. Without `--autopilot`, it runs only the parts whose own flags are set."""

    def __init__(
        self, config: ServerConfig, files: Files, unix: Callable[[], float], chance: random.Random
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._unix = unix
        self._random = chance
        self._gate: Gate | None = None
        self._replacing: Replacing | None = None
        actions: tuple[Action, ...] = ()
        if config.autopilot:
            actions = tuple(Action)
        elif config.prefix_quota:
            actions = (Action.REFUSE, Action.THROTTLE)
        self.logbook = Logbook(unix, self._loop.time, actions)
        self.rejoining: Rejoining | None = None
        if config.autopilot:
            self.rejoining = Rejoining(config, files, logbook=self.logbook, unix=unix, chance=chance)

    def export(self, registry: Registry) -> None:
        """Register the metrics.

        Only the actions that can happen get a counter, which tells `etcdctl doctor` whether anything
        compacts.
        """
        if self.logbook.noted:
            self.logbook.export(registry, self.logbook.noted)

    def start(self, member: Member, wire: PeerWire, renew: Renew) -> None:
        """Start the background tasks for a member. They end with the member."""
        logbook = self.logbook
        clock = self._loop.time
        self._gate = Gate(member, logbook, clock, self._random)
        self._gate.connect()
        self._replacing = Replacing(
            member=member, requests=wire, logbook=logbook, clock=clock, unix=self._unix
        )
        space = Space(member, logbook, clock)
        chores = [*self._gate.chores(), *space.chores(), *self._replacing.chores()]
        if self.rejoining is not None:
            chores += self.rejoining.chores(member)
            chores.append(clear_alarms(member, logbook))
            chores.append(leave_slow_disks(member, logbook))
            chores.append(self._renew_for_ever(renew))
        for chore in chores:
            member.background.spawn(chore)

    def stop(self) -> None:
        """Let go of the member, so that no request reaches it during the next start."""
        self._gate = None
        self._replacing = None
        self.logbook.refusals.known.clear()

    def admit(self, request: Request) -> None:
        """Raise EtcdError if the gate refuses this write. Pass this method to `Member`."""
        if self._gate is not None:
            self._gate.admit(request)

    def damaged(self, error: BaseException) -> None:
        """Note that a request has read damaged data."""
        if self.rejoining is not None:
            self.rejoining.damaged(error)

    async def handle(self, request: HttpRequest, meta: Meta) -> Response:
        """Answer a peer's request below `member.peer.protocol.AUTOPILOT`."""
        if self.rejoining is None:
            return id_requests.text(id_requests.OFF, "the autopilot does not run")
        if self._replacing is None:
            return id_requests.text(503, "the autopilot does not run")
        if request.target == id_requests.CONFIRM:
            return await self.rejoining.confirm(request, meta)
        if request.target == id_requests.FITNESS:
            return await self._replacing.answer_fitness()
        if self.rejoining.is_troubled:
            return id_requests.text(id_requests.OFF, "this member needs healing too")
        if request.method == "GET":
            return id_requests.text(id_requests.OK, "the autopilot runs")
        if request.target == id_requests.ID_REQUEST:
            id_request = IdRequest.decoded(request.body)
            if id_request is not None:
                return await self._replacing.answer(id_request)
        return id_requests.text(400, "the body is not a valid request")

    async def _renew_for_ever(self, renew: Renew) -> None:
        while True:
            try:
                for path in await renew():
                    self.logbook.note(
                        Action.RENEW, f"renewed the certificate {path}, because its end was near"
                    )
            except (OSError, ValueError) as error:
                self.logbook.note(Action.WAIT, f"could not renew a generated certificate yet: {error}")
            await asyncio.sleep(RENEW_SECONDS)
