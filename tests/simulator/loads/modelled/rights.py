"""An administrator who changes the rights of a user while that user reads and writes.

Each round has a new user and a new role, and ends at the first change whose outcome is unknown. So all but
the last change have a known place among the revisions, and `accounts` can tell what each request deserved.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from typing import Any

from google.protobuf.message import Message

from pyetcd.proto import errors, rpc_pb2
from pyetcd.proto.auth_pb2 import Permission, UserAddOptions
from pyetcd.proto.errors import KnownError
from pyetcd.proto.rpc_pb2 import PutRequest, RangeRequest, TxnRequest
from tests.clusters.history import Violation
from tests.simulator.loads.modelled.accounts import Account, Change, Permissions, Span
from tests.simulator.loads.modelled.calls import exchange, text, together
from tests.simulator.loads.modelled.causes import PREFIX
from tests.simulator.loads.modelled.drawing import FEW, MANY, Drawing, branch, end_of
from tests.simulator.loads.modelled.judge import Judge
from tests.simulator.loads.modelled.store import NO_END, Request
from tests.simulator.loads.modelled.validity import may_be_stale
from tests.simulator.world.client import CallFailed
from tests.simulator.world.wire import Headers

AUTH = "/etcdserverpb.Auth/"
PASSWORD = "u"
CHANGES = 6  # in a round
# No two begin with the same key, because etcd may then list one twice.
SPANS: tuple[Span, ...] = (
    (PREFIX, NO_END),
    (FEW, end_of(FEW)),
    (FEW + b"0", FEW + b"4"),
    (FEW + b"4", MANY + b"020"),
    (FEW + b"5", b""),
    (MANY, end_of(MANY)),
    (MANY + b"020", NO_END),
)

Mistake = tuple[str, dict[str, Any], type[KnownError]]
"""A method of the Auth service, the fields of a request, and the error that it deserves."""


class Rights:
    """Authentication must be on. Now and then it is turned off for a moment."""

    def __init__(self, judge: Judge, draw: Drawing) -> None:
        self._judge = judge
        self._draw = draw
        self._choice = draw.choice
        self._numbers = count()
        self._is_on = True
        self._may_go_off = False  # a request to disable authentication has got no response

    async def change(self) -> None:
        """One round. Raises CallFailed."""
        if self._is_on and self._draw.chance(0.05):
            self._is_on, self._may_go_off = False, True
            await self._ask("AuthDisable")
            self._may_go_off = False
            await self._ask("Authenticate", (), errors.AUTH_NOT_ENABLED, name="root", password=PASSWORD)
        if not self._is_on or self._draw.chance(0.1):
            await self._ask("AuthEnable")
            self._is_on = True
        if not self._may_go_off:
            name = f"user-{self._judge.store.first}-{next(self._numbers)}".ljust(
                self._choice.choice((0, 0, 150)), "-"
            )
            await (self._without_password if self._draw.chance(0.1) else self._with_changes)(name)
            if self._draw.chance(0.2):
                await self._lower(f"{name}-lowered")

    async def _lower(self, role: str) -> None:
        """Lower the second of two permissions that begin with one key. That takes several log entries."""
        single = Permission(permType=Permission.READ, key=FEW)
        high = Permission(permType=Permission.READWRITE, key=FEW, range_end=end_of(FEW))
        low = Permission(permType=Permission.READ, key=FEW, range_end=end_of(FEW))
        await self._ask("RoleAdd", name=role)
        for perm in single, high, low:
            await self._ask("RoleGrantPermission", name=role, perm=perm)
        _expect(
            f"the permissions of {role}", list((await self._ask("RoleGet", role=role)).perm), [single, low]
        )

    async def _without_password(self, name: str) -> None:
        await self._ask("UserAdd", name=name, options=UserAddOptions(no_password=True))
        with suppress(CallFailed):  # the refusal has the code Unknown
            await self._ask("UserChangePassword", name=name, password=PASSWORD)
            raise Violation(f"{name} was added without a password, and is said to have got one")
        await self._ask("UserChangePassword", name=name)
        await self._ask("UserDelete", name=name)

    async def _with_changes(self, name: str) -> None:
        choice = self._choice
        await self._ask("UserAdd", name=name, password=PASSWORD)
        await self._ask("RoleAdd", name=name)
        for _ in range(choice.choice((1, 1, 2))):
            await self._ask("UserGrantRole", user=name, role=name)
            token = (await self._ask("Authenticate", name=name, password=PASSWORD)).token
        account = Account(self._judge.causes, (("token", token),))
        permissions: dict[Span, int] = {}
        has_role = True
        for _ in range(CHANGES):
            key, end = span = choice.choice(SPANS)
            if self._draw.chance(0.7 * (not has_role) + 0.1):
                has_role = not has_role
                method = "UserGrantRole" if has_role else "UserRevokeRole"
                fields: dict[str, Any] = {"user" if has_role else "name": name, "role": name}
            elif permissions and self._draw.chance(0.3):
                key, end = span = choice.choice(list(permissions))
                del permissions[span]
                method, fields = "RoleRevokePermission", {"role": name, "key": key, "range_end": end}
            else:
                kind = permissions[span] = choice.choice((*Permission.Type.values(), Permission.READWRITE))
                perm = Permission(permType=kind, key=key, range_end=end)
                method, fields = "RoleGrantPermission", {"name": name, "perm": perm}
            await self._under_requests(account, dict(permissions) if has_role else {}, method, fields)
            await self._inquire(account, name, permissions, has_role)
        endings = [
            ("UserChangePassword", {"name": name, "password": PASSWORD * 2}),
            ("RoleDelete", {"role": name}),
        ]
        choice.shuffle(endings)
        for method, fields in [*endings[: choice.randrange(3)], ("UserDelete", {"name": name})]:
            await self._under_requests(account, {}, method, fields)

    async def _under_requests(
        self, account: Account, permissions: Permissions, method: str, fields: dict[str, Any]
    ) -> None:
        """Make a change just before, among or after some requests of the user."""
        world = self._judge.around.world
        requests = self._judge.around.loop.create_task(together(*(self._use(account) for _ in range(5))))
        try:
            await self._moment()
            change = Change(permissions, world.now)
            account.changes.append(change)
            change.revision = (await self._ask(method, **fields)).header.revision
            change.told_at = world.now
        except CallFailed as error:
            failure: CallFailed | None = error
        else:
            failure = None
        await requests
        if failure is not None:
            raise failure

    async def _moment(self) -> None:
        await asyncio.sleep(self._choice.choice((0.0, 0.002, 0.02, 0.3)) * self._choice.random())

    async def _use(self, account: Account) -> None:
        draw = self._draw
        await self._moment()
        put = PutRequest(key=draw.key(), value=draw.value(), lease=draw.lease())
        requests: tuple[Request, ...] = (put, TxnRequest(success=branch(put)), draw.put(), draw.delete())
        request = self._choice.choice((*requests, draw.range(), draw.txn(), draw.guarded(put)))
        if may_be_stale(request):  # its member may not know of the last changes
            request = RangeRequest(key=draw.key())
        await self._judge.ask(request, user=account)

    # Requests that change nothing

    async def _inquire(self, account: Account, name: str, permissions: Permissions, has_role: bool) -> None:
        user = self._choice.choice(((), account.metadata))
        kind = self._choice.randrange(7)
        if kind == 0:
            roles = (await self._ask("UserGet", user, name=name)).roles
            _expect(f"the roles of {name}", list(roles), [name] * has_role)
        elif kind == 1:
            perms = (await self._ask("RoleGet", user if has_role else (), role=name)).perm
            told = [((perm.key, perm.range_end), perm.permType) for perm in perms]
            _expect(f"the permissions of {name}", told, sorted(permissions.items()))
        elif kind == 2:
            users, roles = (await self._ask("UserList")).users, (await self._ask("RoleList")).roles
            _expect(f"the listings of {name}", (list(users).count(name), list(roles).count(name)), (1, 1))
            everything = Permission(permType=Permission.READWRITE, range_end=NO_END)
            _expect("root's permissions", list((await self._ask("RoleGet", role="root")).perm), [everything])
            _expect("the status", (await self._ask("AuthStatus", user)).enabled, True)
        elif kind == 3:
            method, fields = self._choice.choice(
                (
                    ("UserList", {}),
                    ("UserGet", {"name": "root"}),
                    ("RoleGet", {"role": "root"}),
                    ("AuthDisable", {}),
                )
            )
            await self._ask(method, account.metadata, errors.PERMISSION_DENIED, **fields)
        elif kind == 4:
            token = self._choice.choice(("none", "unknown.1", "unknown.x", account.metadata[0][1][1:]))
            await together(self._use(Account(self._judge.causes, (("token", token),))))
        else:
            method, fields, error = self._choice.choice(list(_mistakes(name)))
            await self._ask(method, (), error, **fields)

    async def _ask(
        self, method: str, user: Headers = (), due: type[KnownError] | None = None, /, **fields: Any
    ) -> Any:
        """Call the Auth service. Raise Violation unless it fails with `due`, or succeeds if there is none."""
        name = method if method.startswith("Auth") else "Auth" + method
        request: Message = getattr(rpc_pb2, name + "Request")(**fields)
        judge, kind = self._judge, getattr(rpc_pb2, name + "Response")
        call, told = await exchange(judge.around, judge.any_machine(), AUTH + method, request, kind, user)
        refusal = told.message if isinstance(told, CallFailed) else None
        _expect(f"{call}, {method} of {text(request)}", refusal, due and due.message)
        return told


def _mistakes(name: str) -> Iterator[Mistake]:
    yield "UserAdd", {"name": name, "password": PASSWORD}, errors.USER_ALREADY_EXISTS
    yield "RoleAdd", {"name": name}, errors.ROLE_ALREADY_EXISTS
    yield "RoleAdd", {}, errors.ROLE_EMPTY
    yield "UserDelete", {"name": "nobody"}, errors.USER_NOT_FOUND
    yield "UserGet", {"name": "nobody"}, errors.USER_NOT_FOUND
    yield "UserGrantRole", {"user": name, "role": "none"}, errors.ROLE_NOT_FOUND
    yield "UserRevokeRole", {"name": name, "role": "root"}, errors.ROLE_NOT_GRANTED
    yield "RoleRevokePermission", {"role": name, "key": b"none"}, errors.PERMISSION_NOT_GRANTED
    yield "RoleGrantPermission", {"name": name}, errors.PERMISSION_NOT_GIVEN
    for key, end in ((b"", b""), (b"b", b"a")):
        perm = Permission(key=key, range_end=end)
        yield "RoleGrantPermission", {"name": name, "perm": perm}, errors.INVALID_AUTH_MANAGEMENT
    yield "Authenticate", {"name": name, "password": "wrong"}, errors.AUTH_FAILED
    yield "Authenticate", {"name": "nobody", "password": PASSWORD}, errors.AUTH_FAILED


def _expect(what: str, told: object, due: object) -> None:
    if told != due:
        raise Violation(f"{what}: {told} where the model has {due}")
