"""The rate limits in isolation, with a clock that stands still."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from pyetcd._native import Meta
from pyetcd.proto.errors import EtcdError
from pyetcd.server.api.interceptors.request_limits import RequestLimits
from pyetcd.store.auth.caller import Caller

LOGIN, RANGE = "/etcdserverpb.Auth/Authenticate", "/etcdserverpb.KV/Range"


def test_no_limit_refuses_a_login() -> None:
    """Go's client logs in before it opens a keep-alive stream, and sends its former token along."""
    limits = RequestLimits(1, 2, Mock(caller=lambda meta: Caller("user", 1)), Mock(), lambda: 0.0, Mock())
    admit = limits.admission(lambda: None)()
    job = Meta(peer="job", authority="", headers=())
    admit(RANGE, b"", job)
    with pytest.raises(EtcdError, match="of this user"):
        admit(RANGE, b"", job)
    with pytest.raises(EtcdError, match="of this connection"):
        admit(RANGE, b"", job)
    for _ in range(3):
        admit(LOGIN, b"", job)
