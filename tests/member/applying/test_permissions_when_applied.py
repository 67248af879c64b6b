"""A write is judged by the permissions that hold at its place in the log."""

from __future__ import annotations

from pathlib import Path

from pyetcd.proto import errors
from pyetcd.proto.rpc_pb2 import AuthUserRevokeRoleRequest, PutRequest
from pyetcd.store.auth.caller import Caller
from tests.member import virtual_time
from tests.member.driven_members import Log, fed
from tests.support.member.users import allow


def test_a_write_fails_if_its_role_is_revoked_before_it_is_applied(tmp_path: Path) -> None:
    log = Log()
    allow(log, "user", b"own")

    async def scenario() -> None:
        async with fed(tmp_path, log) as applying:
            await applying.feed()
            revision = applying.member.auth.revision
            before = log.ask(PutRequest(key=b"own 1"), Caller("user", revision))
            log.ask(AuthUserRevokeRoleRequest(name="user", role="user"), Caller("root", revision))
            overtaken = log.ask(PutRequest(key=b"own 2"), Caller("user", revision))
            retried = log.ask(PutRequest(key=b"own 2"), Caller("user", revision + 1))
            await applying.feed()
            assert not isinstance(applying.answers[before], Exception)
            assert isinstance(applying.answers[overtaken], errors.AUTH_OLD_REVISION)
            assert isinstance(applying.answers[retried], errors.PERMISSION_DENIED)
            assert applying.member.store.revision == 2

    virtual_time.run(scenario())
