"""A JSON request that fails after its deadline gets 504, whichever part has noticed the deadline first."""

from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

import pytest

from pyetcd.proto import errors
from pyetcd.server.api.gateway.paths import rpcs
from pyetcd.server.api.gateway.unary import Unary


@pytest.mark.parametrize(("waited", "status"), [(0.5, 503), (0.75, 504)])
def test_a_timeout_of_the_member_before_the_gateways_timer(waited: float, status: int) -> None:
    parts: Any = MagicMock(message_bytes_max=1000)
    meta: Any = SimpleNamespace(timeout_seconds=0.75)
    parts.loop.time.return_value = 10.0
    exchange = Unary(parts, 1, rpcs()["/v3/kv/put"], meta, (), b'{"key": "a2V5"}')
    parts.loop.time.return_value += waited
    exchange.ended(errors.TIMEOUT.code, errors.TIMEOUT.message)
    assert parts.server.http_reply.call_args.args[:2] == (1, status)
