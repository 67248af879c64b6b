"""Builds a member as `server` does, with simple tokens and without the autopilot."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable

from pyetcd.config.server_config import ServerConfig
from pyetcd.member.bootstrap.opening import Opened
from pyetcd.member.member import Member
from pyetcd.member.peer.wire import PeerWire
from pyetcd.store.auth.simple_tokens import SimpleTokens


def build_member(
    config: ServerConfig,
    opened: Opened,
    unix_ms: int,
    wire: PeerWire,
    on_failure: Callable[[BaseException], None],
) -> Member:
    loop = asyncio.get_running_loop()
    tokens = SimpleTokens(loop.time, random.SystemRandom(), config.auth_token_ttl_seconds)
    return Member(config, opened, loop, unix_ms, wire, on_failure, lambda: None, tokens, admit=None)
