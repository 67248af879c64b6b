"""Bundles the dependencies that all components of one peer share."""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from pyetcd.member.peer.counters import Counters
from pyetcd.member.peer.headers import Introduction
from pyetcd.member.peer.picker import UrlPicker
from pyetcd.member.peer.seams import RaftReceiver
from pyetcd.member.peer.status import PeerStatus
from pyetcd.member.peer.wire import PeerWire


class Timeouts(NamedTuple):
    """How long a stream may go without reading or writing before it is dropped. Three link heartbeats are
    sent per read timeout. etcd never goes below 5 s."""

    read_seconds: float = 5.0
    write_seconds: float = 5.0


class Link(NamedTuple):
    """Everything needed to communicate with the member `id`."""

    identity: Introduction
    id: int
    picker: UrlPicker
    status: PeerStatus
    counters: Counters
    wire: PeerWire
    raft: RaftReceiver
    loop: asyncio.AbstractEventLoop
    timeouts: Timeouts
