"""One member in virtual time, with root and two teams. Each team may use the keys under `/NAME/`."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from pyetcd.base.metrics import Registry
from pyetcd.explore.metrics import Scrape
from pyetcd.member.limiting.metrics import export_limits
from pyetcd.member.member import Member
from pyetcd.proto import rpc_pb2 as rpc
from pyetcd.proto.auth_pb2 import Permission
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.limits import Limit
from pyetcd.server.api.rpcs import UNARY
from tests.member.member_seams import Clients, UnsyncedFiles
from tests.member.whole_members import configured, serving

PROMISED_SECONDS = 2.0  # after which a change of a limit holds
FULL = "etcdserver: mvcc: database space exceeded"
DENIED = "etcdserver: permission denied"


def path_of(request: Message) -> str:
    name = request.DESCRIPTOR.name.removesuffix("Request")
    [path] = [path for path in UNARY if path.rpartition("/")[2] in (name, name.removeprefix("Auth"))][-1:]
    return path


def txn(success: list[Message], failure: list[Message] | None = None) -> rpc.TxnRequest:
    fields = {"Put": "put", "DeleteRange": "delete_range", "Range": "range", "Txn": "txn"}

    def operations(requests: list[Message]) -> list[rpc.RequestOp]:
        names = [fields[each.DESCRIPTOR.name.removesuffix("Request")] for each in requests]
        return [
            rpc.RequestOp(**{f"request_{name}": each}) for name, each in zip(names, requests, strict=True)
        ]

    return rpc.TxnRequest(success=operations(success), failure=operations(failure or []))


def sized(key: bytes, size: int) -> rpc.PutRequest:
    """Return a put whose key and value together have `size` bytes."""
    return rpc.PutRequest(key=key, value=bytes(size - len(key)))


class Teams:
    def __init__(self, member: Member) -> None:
        self.member = member
        self._clients = Clients(member)
        self._tokens: dict[str, str] = {}

    async def ask(self, user: str, request: Message) -> str:
        """Return the error's text, or an empty one."""
        [error] = await self.at_once(user, [request])
        return error

    async def at_once(self, user: str, requests: list[Message]) -> list[str]:
        token = self._tokens.get(user, "")
        calls = [self._clients.begin(path_of(request), request, token=token) for request in requests]
        self._clients.turn()
        errors = []
        for call in calls:
            try:
                await self._clients.answer(call, Empty)
                errors.append("")
            except EtcdError as error:
                errors.append(error.message)
        return errors

    async def put(self, user: str, key: bytes, size: int) -> str:
        return await self.ask(user, sized(key, size))

    async def limit(self, *limits: Limit) -> None:
        for limit in limits:
            assert not await self.ask("root", rpc.PutRequest(key=limit.key, value=limit.value))
        await asyncio.sleep(PROMISED_SECONDS)

    async def enable_users(self, **prefixes: bytes) -> None:
        for name, prefix in {"root": b"", **prefixes}.items():
            steps = [rpc.AuthUserAddRequest(name=name, password="p"), rpc.AuthRoleAddRequest(name=name)]
            steps.append(rpc.AuthUserGrantRoleRequest(user=name, role=name))
            right = Permission(
                permType=Permission.READWRITE, key=prefix or b"\0", range_end=prefix_end(prefix)
            )
            for step in (*steps, rpc.AuthRoleGrantPermissionRequest(name=name, perm=right)):
                assert not await self.ask("", step)
        await self._clients.ask("/etcdserverpb.Auth/AuthEnable", rpc.AuthEnableRequest(), Empty)
        for name in ("root", *prefixes):
            login = rpc.AuthenticateRequest(name=name, password="p")
            self._tokens[name] = (
                await self._clients.ask(path_of(login), login, rpc.AuthenticateResponse)
            ).token

    def metrics(self, as_root: bool = True) -> Scrape:
        registry = Registry()
        export_limits(registry, self.member.limits, self.member.config)
        return Scrape.parse(b"".join(registry.parts(as_root)).decode(), 0.0)


@asynccontextmanager
async def teams(directory: Path, has_users: bool = True, **settings: object) -> AsyncIterator[Teams]:
    """Start the member. Beside the teams `a` and `b`, the user `wide` may use all keys, but is not root."""
    slow = {"heartbeat_interval_ms": 100, "election_timeout_ms": 1000, "bcrypt_cost": 4}
    async with serving(configured(directory, **slow, **settings), UnsyncedFiles()) as member:
        made = Teams(member)
        if has_users:
            await made.enable_users(a=b"/a/", b=b"/b/", wide=b"")
        yield made
