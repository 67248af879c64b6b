"""Clients get descriptors as in etcd, and some always remain for peers."""

from __future__ import annotations

import pytest

from pyetcd.server.descriptors import RESERVED, TooFewDescriptors, connections


def test_many_idle_clients_fit_into_a_usual_limit() -> None:
    allowed = connections(1024)
    assert allowed.clients > 800
    assert allowed.peers > 60, "seven members with eight connections each"
    assert allowed.clients + allowed.peers < 1024 - 50, "the log and the database have files of their own"


def test_a_limit_that_leaves_none_for_clients_is_refused() -> None:
    assert connections(RESERVED + 1).clients == 1
    with pytest.raises(TooFewDescriptors):
        connections(RESERVED)
