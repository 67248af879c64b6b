"""Administration: membership, maintenance, users and roles."""

from __future__ import annotations

import os
from collections.abc import AsyncGenerator, Sequence
from contextlib import closing
from typing import get_args

from pyetcd._native import Channel
from pyetcd.client import errors
from pyetcd.client.admin_results import Access, Alarm, AlarmType, KvHash, Member, Permission, Status
from pyetcd.client.aio import runtime
from pyetcd.client.aio.connection import NO_LOGIN, Connection
from pyetcd.client.arguments import Data, to_choice, to_integer, to_span
from pyetcd.client.config import Config
from pyetcd.client.policy import HAS_QUORUM, RESPONDS, Rpc, failure
from pyetcd.client.snapshots import SnapshotDigest, SnapshotFile
from pyetcd.proto import lite, retries
from pyetcd.proto.errors import DATA_LOSS, UNAVAILABLE, UNIMPLEMENTED

SNAPSHOT = "/etcdserverpb.Maintenance/Snapshot"
DEACTIVATE = 2  # an AlarmAction
DEFRAGMENT_SECONDS = 600.0


def _member_id(member_id: int) -> int:
    return to_integer(member_id, "member_id", 0, 1 << 64)


def _urls(urls: str | Sequence[str]) -> list[str]:
    return urls.split(",") if isinstance(urls, str) else list(urls)


def _member(member: lite.Message) -> Member:
    urls = member.texts("peerURLs"), member.texts("clientURLs")
    return Member(member.number("ID"), member.text("name"), *urls, member.flag("isLearner"))


class AsyncCluster:
    """`client.cluster`: the members and their leader."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def members(self, *, serializable: bool = False) -> list[Member]:
        """List the members. With `serializable` this works without a quorum, but may be out of date."""
        rpc = Rpc("Cluster/MemberList", RESPONDS if serializable else HAS_QUORUM, repeatable=True)
        response = await self._connection.ask(rpc, "MemberList", linearizable=not serializable)
        return [_member(member) for member in response.children("members")]

    async def add(self, peer_urls: str | Sequence[str], *, learner: bool = False) -> Member:
        """Announce a member, which must then be started."""
        response = await self._change("MemberAdd", peerURLs=_urls(peer_urls), isLearner=learner)
        return _member(response.child("member"))

    async def remove(self, member_id: int) -> None:
        """Remove a member from the cluster. It then stops by itself."""
        await self._change("MemberRemove", ID=_member_id(member_id))

    async def update(self, member_id: int, peer_urls: str | Sequence[str]) -> None:
        """Change the URLs at which the others reach a member."""
        await self._change("MemberUpdate", ID=_member_id(member_id), peerURLs=_urls(peer_urls))

    async def promote(self, member_id: int) -> None:
        """Make a learner a voter. The server refuses until the learner has caught up."""
        await self._change("MemberPromote", ID=_member_id(member_id))

    async def move_leader(self, member_id: int) -> None:
        """Transfer the leadership. Look for the leader among the endpoints, then at its advertised URLs."""
        target, config = _member_id(member_id), self._connection.config
        leader = (await AsyncMaintenance(self._connection).status()).leader
        advertised = [url for each in await self.members() if each.id == leader for url in each.client_urls]
        urls = [each.endpoint for each in config.targets]
        if any(each.speaks_tls(config.tls is not None) for each in config.targets):  # keeps the password safe
            advertised = [url for url in advertised if not url.startswith("http://")]
        for url in sorted(urls, key=lambda url: url not in advertised) + advertised:
            connection = Connection(Config(url, config.member_options))
            try:
                status = await AsyncMaintenance(connection).status(timeout=config.dial_timeout)
                if status.member_id == status.leader:
                    await connection.ask(Rpc("Maintenance/MoveLeader"), "MoveLeader", targetID=target)
                    return
            except errors.Unavailable:
                continue
            finally:
                await connection.close()
        raise errors.Unavailable(
            f"the leader is not reachable at {', '.join(urls + advertised)}", UNAVAILABLE
        )

    async def _change(self, method: str, **values: lite.Value) -> lite.Message:
        return await self._connection.ask(Rpc(f"Cluster/{method}"), method, **values)


class AsyncMaintenance:
    """`client.maintenance`. Except for alarms, each call concerns one member: choose it with `client.at`."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def status(self, *, timeout: float | None = None) -> Status:
        """Return the state of the member that the client is using."""
        status = await self._read("Status", timeout)
        header = status.child("header")
        return Status(
            member_id=header.number("member_id"),
            cluster_id=header.number("cluster_id"),
            revision=header.number("revision"),
            version=status.text("version"),
            leader=status.number("leader"),
            db_size=status.number("dbSize"),
            db_size_in_use=status.number("dbSizeInUse"),
            db_size_quota=status.number("dbSizeQuota"),
            raft_term=status.number("raftTerm"),
            raft_index=status.number("raftIndex"),
            raft_applied_index=status.number("raftAppliedIndex"),
            is_learner=status.flag("isLearner"),
            errors=status.texts("errors"),
            storage_version=status.text("storageVersion"),
        )

    async def alarms(self) -> list[Alarm]:
        """List the active alarms of all members."""
        response = await self._connection.ask(Rpc("Maintenance/Alarm", repeatable=True), "Alarm")
        return [
            Alarm(alarm.number("memberID"), get_args(AlarmType)[alarm.number("alarm")])
            for alarm in response.children("alarms")
        ]

    async def disarm(self, alarm: Alarm | None = None) -> None:
        """Clear one alarm, or all of them."""
        for member_id, name in [alarm] if alarm else await self.alarms():
            kind = to_choice(name, "the alarm's type", get_args(AlarmType))
            rpc = Rpc("Maintenance/Alarm")
            await self._connection.ask(rpc, "Alarm", action=DEACTIVATE, memberID=member_id, alarm=kind)

    async def defragment(self, *, timeout: float = DEFRAGMENT_SECONDS) -> None:
        """Return the free space in a member's database to the file system."""
        config = self._connection.config
        if len(config.targets) > 1 or config.auto_sync_interval:
            raise ValueError("choose the member to defragment: client.at(endpoint).maintenance.defragment()")
        await self.status()  # an unreachable member must not use up the long timeout
        deadline = self._connection.deadline(timeout)
        await self._connection.ask(Rpc("Maintenance/Defragment", RESPONDS), "Defragment", deadline)

    async def hash_kv(self, revision: int = 0, *, timeout: float | None = None, retry: bool = True) -> KvHash:
        """Hash the history up to `revision`, which defaults to the current one.

        A Go member answers nothing meanwhile. Without `retry`, a broken connection ends the call.
        """
        rpc = Rpc("Maintenance/HashKV", RESPONDS, repeatable=retry)
        revision = to_integer(revision, "revision")
        deadline = self._connection.deadline(timeout)
        response = await self._connection.ask(rpc, "HashKV", deadline, revision=revision)
        revision = revision or response.child("header").number("revision")
        return KvHash(response.number("hash"), revision, max(0, response.number("compact_revision")))

    async def snapshot(self, *, serializable: bool = False) -> AsyncGenerator[bytes]:
        """Yield a backup in pieces. Raise EtcdError if it breaks off or fails its checksum.

        It has every write that was acknowledged before. With `serializable`, it needs no quorum instead.
        """
        connection, digest = self._connection, SnapshotDigest()
        channel = await self._serving_channel(serializable)
        metadata = retries.metadata(await connection.token(connection.deadline()))
        with closing(runtime.Stream(channel, SNAPSHOT, metadata)) as stream:
            stream.send(b"")
            stream.half_close()
            while True:
                reply = await stream.receive(connection.config.timeout)
                message, code, text, _ = reply or failure("the snapshot stream has stalled")
                if message is None:
                    break
                blob = lite.decode("etcdserverpb.SnapshotResponse", message).data("blob")
                digest.update(blob)
                yield blob
        if code:
            raise errors.from_status(code, text)
        if mismatch := digest.mismatch():
            raise errors.EtcdError(f"the snapshot is damaged: {mismatch}", DATA_LOSS)

    async def save_snapshot(self, path: str | os.PathLike[str], *, serializable: bool = False) -> int:
        """Save a verified `snapshot` and return its size. A failure leaves an existing file unchanged."""
        with closing(SnapshotFile(path)) as target:
            async for blob in self.snapshot(serializable=serializable):
                await runtime.in_thread(target.file.write, blob)
            size = target.file.tell()
            await runtime.in_thread(target.commit)
            return size

    async def _serving_channel(self, serializable: bool) -> Channel:
        """Return a channel on which a read has just succeeded. That also renews a token that has expired."""
        connection, deadline = self._connection, self._connection.deadline()
        rpc = Rpc("KV/Range", RESPONDS if serializable else HAS_QUORUM, repeatable=True)
        while True:
            channel = (endpoint := connection.balancer.current).channel()
            await connection.ask(rpc, "Range", deadline, key=b"\0", serializable=serializable)
            if connection.balancer.current is endpoint and endpoint.uses(channel):
                return channel

    async def _read(self, method: str, timeout: float | None, **values: lite.Value) -> lite.Message:
        rpc = Rpc(f"Maintenance/{method}", RESPONDS, repeatable=True)
        return await self._connection.ask(rpc, method, self._connection.deadline(timeout), **values)


class AsyncAuth:
    """`client.auth`: users, roles and permissions."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def token(self) -> str:
        """Return the token of the client's login, for a member's HTTP paths. It is empty without a login."""
        token = await self._connection.token(self._connection.deadline())
        return "" if token == NO_LOGIN else token

    async def enabled(self) -> bool:
        """Return whether authentication is on. This needs no permission."""
        try:
            return (await self._read("AuthStatus")).flag("enabled")
        except errors.AuthenticationFailed, errors.PermissionDenied:
            return True
        except errors.EtcdError as error:
            if error.code != UNIMPLEMENTED:
                raise
        try:  # etcd 3.4 lacks AuthStatus, but its reason for refusing an empty login tells the same
            await self._read("Authenticate")
        except (errors.AuthenticationFailed, errors.InvalidRequest) as error:
            return error.message != retries.AUTH_NOT_ENABLED
        return True

    async def enable(self) -> None:
        """Turn authentication on. The user `root` must exist and have the role `root`."""
        await self._change("AuthEnable")

    async def disable(self) -> None:
        """Turn authentication off. Users and roles remain."""
        await self._change("AuthDisable")

    async def users(self) -> list[str]:
        """Return the names of all users."""
        return (await self._read("UserList")).texts("users")

    async def add_user(self, name: str, password: str | None) -> None:
        """Add a user. Without a password, only a client certificate can identify it."""
        options = lite.Message("authpb.UserAddOptions", no_password=password is None)
        await self._change(
            "UserAdd", name=name, password="" if password is None else password, options=options
        )

    async def delete_user(self, name: str) -> None:
        """Delete a user."""
        await self._change("UserDelete", name=name)

    async def change_password(self, name: str, password: str) -> None:
        """Replace a user's password."""
        await self._change("UserChangePassword", name=name, password=password)

    async def roles_of(self, user: str) -> list[str]:
        """Return the names of a user's roles."""
        return (await self._read("UserGet", name=user)).texts("roles")

    async def grant_role(self, user: str, role: str) -> None:
        """Give a role to a user."""
        await self._change("UserGrantRole", user=user, role=role)

    async def revoke_role(self, user: str, role: str) -> None:
        """Take a role from a user."""
        await self._change("UserRevokeRole", name=user, role=role)

    async def roles(self) -> list[str]:
        """Return the names of all roles."""
        return (await self._read("RoleList")).texts("roles")

    async def add_role(self, name: str) -> None:
        """Add a role, which has no permissions at first."""
        await self._change("RoleAdd", name=name)

    async def delete_role(self, name: str) -> None:
        """Delete a role, and take it from its users."""
        await self._change("RoleDelete", role=name)

    async def permissions(self, role: str) -> list[Permission]:
        """List the permissions of a role."""
        return [
            Permission(get_args(Access)[each.number("permType")], each.data("key"), each.data("range_end"))
            for each in (await self._read("RoleGet", role=role)).children("perm")
        ]

    async def grant_permission(
        self, role: str, access: Access, key: Data, *, prefix: bool = False, end: Data | None = None
    ) -> None:
        """Give a role access to a key, a prefix or the range `[key, end)`."""
        key, end = to_span(key, prefix, end or None)
        kind = to_choice(access, "access", get_args(Access))
        permission = lite.Message("authpb.Permission", permType=kind, key=key, range_end=end)
        await self._change("RoleGrantPermission", name=role, perm=permission)

    async def revoke_permission(
        self, role: str, key: Data, *, prefix: bool = False, end: Data | None = None
    ) -> None:
        """Remove the permission for exactly this key, prefix or range."""
        key, end = to_span(key, prefix, end or None)
        await self._change("RoleRevokePermission", role=role, key=key, range_end=end)

    async def _read(self, method: str, **values: lite.Value) -> lite.Message:
        return await self._ask(Rpc(f"Auth/{method}", repeatable=True), method, values)

    async def _change(self, method: str, **values: lite.Value) -> None:
        await self._ask(Rpc(f"Auth/{method}"), method, values)

    async def _ask(self, rpc: Rpc, method: str, values: dict[str, lite.Value]) -> lite.Message:
        for name in values.keys() & {"name", "user", "role", "password"}:
            if not isinstance(values[name], str | bytes):  # the server would read it as empty
                raise TypeError(f"{name} must be a str, not {type(values[name]).__name__}")
        return await self._connection.ask(rpc, "Auth" + method.removeprefix("Auth"), **values)
