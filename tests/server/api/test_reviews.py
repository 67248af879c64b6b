"""A review takes many turns. Meanwhile no event reaches a watcher without the right, and none is lost."""

from __future__ import annotations

from functools import partial
from random import Random
from unittest.mock import Mock

import pytest

from pyetcd._native import Meta
from pyetcd.member.client_requests.callers import Callers
from pyetcd.member.client_requests.holder import Holder
from pyetcd.proto import errors
from pyetcd.proto import rpc_pb2 as rpc
from pyetcd.server.api.admission import LeaderAdmission
from pyetcd.server.api.reviews import SLICE_STEPS, Reviews
from pyetcd.server.api.services.watch import Watch
from pyetcd.server.port.failures import Failures
from pyetcd.store.auth.simple_tokens import SimpleTokens
from pyetcd.store.auth.store import AuthStore
from pyetcd.store.mvcc.watch.hub import CLOSE_PER_TURN
from tests.store.auth.buckets import Buckets
from tests.store.mvcc.watch_fakes import World

MANY = 3 * max(SLICE_STEPS, CLOSE_PER_TURN)
DENIED = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"


class Scene(World):
    """The Watch service over fakes. `ann` may read the keys `kept` and `lost`."""

    def __init__(self) -> None:
        super().__init__()
        self.auth = auth = AuthStore(Buckets(), SimpleTokens(self.loop, Random(1), 300))
        auth.role_add(rpc.AuthRoleAddRequest(name="staff"))
        for name, role in (("root", "root"), ("ann", "staff")):
            auth.user_add(rpc.AuthUserAddRequest(name=name))
            auth.user_grant_role(rpc.AuthUserGrantRoleRequest(user=name, role=role))
        self.grant(b"kept")
        self.grant(b"lost")
        auth.enable()
        self.ended: dict[int, tuple[int, str]] = {}
        self.failures = Failures()
        reviews = Reviews(self.hub, self.loop, self.failures)
        auth.subscribe(reviews.rights_narrowed)
        holder_of = partial(Holder, Callers(auth, False))
        admission = LeaderAdmission(Mock(leader=1, is_learner=False))
        self._service = Watch(
            self.hub,
            admission,
            self._finish,
            lambda *_: None,
            holder_of,
            reviews,
            lambda meta, resume: False,
            Mock(has_plenty=lambda meta: True),
        )

    def _finish(self, call: int, code: int, message: str) -> None:
        self.ended[call] = code, message

    def grant(self, key: bytes) -> None:
        self.auth.role_grant_permission(rpc.AuthRoleGrantPermissionRequest(name="staff", perm={"key": key}))

    def revoke(self) -> None:
        self.auth.role_revoke_permission(rpc.AuthRoleRevokePermissionRequest(role="staff", key=b"lost"))

    def watch(self, call: int, *keys: bytes) -> None:
        token = self.auth.tokens.assign("ann", self.auth.revision, "token", call, True)
        self.wire.open(call)
        stream = self._service.watch(call, Meta(peer="", authority="", headers=[("token", token)]))
        for key in keys:
            stream.on_message(rpc.WatchRequest(create_request={"key": key}).SerializeToString())
        self.heard(call)

    def heard(self, call: int) -> list[tuple[int, bytes | str]]:
        """Let all work end. Return the watchers' new values and reasons for a cancellation."""
        self.loop.settle()
        assert not self.failures.count
        line = self.wire.lines[call]
        line.read.clear()
        self.wire.client_reads(call)
        reasons = [(each.watch_id, each.cancel_reason) for each in line.read if each.canceled]
        return [(each.watch_id, event.kv.value) for each in line.read for event in each.events] + reasons


@pytest.fixture
def scene() -> Scene:
    return Scene()


def test_only_the_watcher_without_the_right_ends_although_its_token_has_expired(scene: Scene) -> None:
    scene.watch(1, b"kept", b"lost")
    scene.loop.now += 301
    scene.auth.tokens.sweep()
    scene.put(b"lost", b"before")
    scene.revoke()
    scene.write((b"kept", b"after"), (b"lost", b"secret"))
    scene.hub.flush()
    assert scene.heard(1) == [(1, b"before"), (0, b"after"), (1, DENIED)]
    assert not scene.ended


def test_a_review_runs_in_slices_and_events_outside_it_cost_no_check(scene: Scene) -> None:
    scene.watch(1, *[b"lost"] * MANY)
    scene.put(b"lost")
    assert len(scene.heard(1)) == MANY
    scene.revoke()
    assert scene.hub.watchers == MANY
    scene.loop.turn()
    assert scene.hub.watchers == MANY - SLICE_STEPS
    scene.put(b"lost", b"secret")
    assert scene.heard(1) == [(number, DENIED) for number in range(MANY)]
    assert scene.hub._sender.screen is None


def test_a_watcher_whose_right_comes_back_before_its_turn_misses_nothing(scene: Scene) -> None:
    scene.watch(1, b"lost")
    scene.revoke()
    scene.put(b"lost", b"between")
    scene.hub.flush()
    scene.grant(b"lost")
    assert scene.heard(1) == [(0, b"between")]


def test_a_change_during_a_review_reaches_the_streams_that_it_has_passed(scene: Scene) -> None:
    scene.watch(1, b"lost")
    scene.watch(2, *[b"kept"] * MANY)
    scene.grant(b"more")
    scene.loop.turn()
    scene.revoke()
    assert scene.heard(1) == [(0, DENIED)]


def test_a_watcher_that_reads_the_history_gets_nothing_from_after_the_change(scene: Scene) -> None:
    scene.watch(1, *[b"kept"] * MANY)
    scene.watch(2, b"lost")
    scene.revoke()
    scene.history.write([(b"lost", b"secret")])
    scene.hub.restored()
    assert scene.heard(2) == [(0, DENIED)]


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_stream_ends_with_its_login_and_none_of_its_watchers_hears_more(
    scene: Scene, is_deleted: bool
) -> None:
    scene.watch(1, *[b"kept"] * MANY)
    if is_deleted:
        scene.auth.user_delete(rpc.AuthUserDeleteRequest(name="ann"))
    else:
        scene.auth.user_change_password(rpc.AuthUserChangePasswordRequest(name="ann"))
    scene.loop.turn()
    scene.put(b"kept", b"secret")
    scene.hub.flush()
    assert scene.heard(1) == []
    code = errors.UNAUTHENTICATED if is_deleted else errors.UNAVAILABLE
    assert scene.ended == {1: (code, errors.INVALID_AUTH_TOKEN.message)}
    assert scene.hub.watchers == 0
