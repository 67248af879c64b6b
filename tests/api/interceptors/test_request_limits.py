"""The rate limits in isolation, with a clock that stands still."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from pyetcd._native import Meta
from pyetcd.api.interceptors.request_limits import RequestLimits
from pyetcd.auth.caller import Caller
from pyetcd.proto.errors import EtcdError

LOGIN, RANGE = "/etcdserverpb.Auth/Authenticate", "/etcdserverpb.KV/Range"


def test_a_login_counts_only_for_its_connection() -> None:
    """Go's client logs in before it opens a keep-alive stream, and sends its former token along."""
    limits = RequestLimits(1, 2, Mock(caller=lambda meta: Caller("user", 1)), Mock(), lambda: 0.0, Mock())
    admit = limits.admission(lambda: None)()
    job, holder = (Meta(peer=peer, authority="", headers=()) for peer in ("job", "holder"))
    admit(RANGE, b"", job)
    with pytest.raises(EtcdError, match="of this user"):
        admit(RANGE, b"", job)
    admit(LOGIN, b"", holder)
    admit(LOGIN, b"", holder)
    with pytest.raises(EtcdError, match="of this connection"):
        admit(LOGIN, b"", holder)
