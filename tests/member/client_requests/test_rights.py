"""No command takes effect behind the change that has taken its sender's right away, and all others do."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from google.protobuf.message import Message as Request

from pyetcd.config.features import FeatureGates
from pyetcd.member.member import Member
from pyetcd.proto import errors
from pyetcd.proto import rpc_pb2 as rpc
from pyetcd.proto.errors import EtcdError
from pyetcd.raft import Message, MessageType
from pyetcd.store.cluster.bootstrap import set_version
from pyetcd.store.cluster.versions import SERVER
from tests.member import virtual_time
from tests.member.whole_members import Served, Three, Voters, ask, level, until, voting

PATHS = {
    method.input_type.name: f"/{service.full_name}/{method.name}"
    for service in rpc.DESCRIPTOR.services_by_name.values()
    for method in service.methods
}
ROOT_COMMANDS = {
    "add a user": rpc.AuthUserAddRequest(name="backdoor", options={"no_password": True}),
    "turn authentication off": rpc.AuthDisableRequest(),
    "compact": rpc.CompactionRequest(revision=1),
    "raise an alarm": rpc.AlarmRequest(action=rpc.AlarmRequest.ACTIVATE, memberID=1, alarm=rpc.NOSPACE),
    "add a member": rpc.MemberAddRequest(peerURLs=["http://127.0.0.1:1"], isLearner=True),
    "downgrade": rpc.DowngradeRequest(action=rpc.DowngradeRequest.ENABLE, version="3.6"),
}
COMMANDS = {
    **ROOT_COMMANDS,
    "grant a lease": rpc.LeaseGrantRequest(ID=2, TTL=600),
    "revoke a lease": rpc.LeaseRevokeRequest(ID=1),
}
CHANGES = {
    "password": rpc.AuthUserChangePasswordRequest(name="admin", hashedPassword="bmV3"),
    "deletion": rpc.AuthUserDeleteRequest(name="admin"),
    "role": rpc.AuthUserRevokeRoleRequest(name="admin", role="root"),
    "enabling": rpc.AuthEnableRequest(),
}
LOSSES = [
    (change, command) for change in CHANGES for command in (ROOT_COMMANDS if change == "role" else COMMANDS)
]


def send(at: Served, request: Request, token: str = "") -> Awaitable[Request]:
    """Hand a request to a member, which sees it in its next turn. The result is the response's header."""
    call = at.clients.begin(PATHS[request.DESCRIPTOR.name], request, token=token)
    asyncio.get_running_loop().call_soon(at.clients.turn)
    return asyncio.ensure_future(at.clients.answer(call, rpc.AuthEnableResponse))


async def refusal(answer: Awaitable[object]) -> str:
    with pytest.raises(EtcdError) as raised:
        await answer
    return raised.value.message


def effects(member: Member) -> object:
    """Return what the commands can change, apart from whether authentication is on."""
    return (
        member.auth.user("backdoor"),
        member.store.compact_revision,
        list(member.alarms.active()),
        len(member.cluster.list()),
        member.cluster.downgrade.enabled,
        [member.leases.lessor.lookup(id) is None for id in (1, 2)],
    )


class Site:
    """Three members with a lease, and two users with the role root."""

    def __init__(self, voters: Voters, three: Three, leader: Served) -> None:
        self.voters = voters
        self.network = voters.network
        self.members = three.members
        self.leader = leader
        self.follower, self.third = [each for each in three.members if each is not leader]
        self.root = self.admin = ""  # their tokens

    async def enable(self) -> None:
        await send(self.leader, rpc.AuthEnableRequest())
        self.root, self.admin = await self.log_in("root"), await self.log_in("admin")
        await self.level()

    async def log_in(self, name: str) -> str:
        request = rpc.AuthenticateRequest(name=name, password="old")
        return (
            await self.leader.clients.ask(PATHS["AuthenticateRequest"], request, rpc.AuthenticateResponse)
        ).token

    async def level(self) -> None:
        for each in self.members:
            await level(self.leader.member, each.member)

    async def delayed(self, request: Request, token: str) -> tuple[Awaitable[Request], Message]:
        """Send a request through the follower. Return its answer, and its proposal, which has not arrived."""
        sent: list[Message] = []
        self.network.lost = {MessageType.MsgProp}
        self.network.on_sent = lambda message: message.type is MessageType.MsgProp and sent.append(message)
        answer = send(self.follower, request, token)
        await until(lambda: bool(sent))
        self.network.lost = set()
        return answer, sent[0]

    async def slow_leader(self, request: Request) -> None:
        """Let the followers apply a request of root, seconds before the leader does."""
        self.voters.disk(self.leader.member).seconds = 1.5
        await send(self.third, request, self.root)
        assert self.leader.member.applied_index < self.third.member.applied_index


@asynccontextmanager
async def site_in(directory: Path) -> AsyncIterator[Site]:
    features = FeatureGates().with_text("ApplyAheadOfDisk=false")
    async with voting(directory, bcrypt_cost=4, strict_reconfig_check=False, features=features) as voters:
        three = Three(voters)
        site = Site(voters, three, await three.leader())
        await until(lambda: site.leader.member.cluster.version is not None)
        await ask(site.leader.member, set_version(SERVER.of_cluster))
        await send(site.leader, rpc.LeaseGrantRequest(ID=1, TTL=600))
        for name in ("root", "admin"):
            await send(site.leader, rpc.AuthUserAddRequest(name=name, password="old"))
            await send(site.leader, rpc.AuthUserGrantRoleRequest(user=name, role="root"))
        await site.level()
        yield site


def play(directory: Path, scene: Callable[[Site], Awaitable[None]], is_enabled: bool = True) -> None:
    async def run() -> None:
        async with site_in(directory) as site:
            if is_enabled:
                await site.enable()
            await scene(site)

    virtual_time.run(run())


@pytest.mark.parametrize(("change", "command"), LOSSES)
def test_a_command_that_a_follower_has_sent_on_before_the_change_has_no_effect(
    tmp_path: Path, change: str, command: str
) -> None:
    async def scene(site: Site) -> None:
        before = effects(site.leader.member)
        answer, proposal = await site.delayed(COMMANDS[command], site.admin)
        await site.slow_leader(CHANGES[change])
        site.network.deliver(proposal)
        await refusal(answer)
        site.voters.repair()
        await site.level()
        assert all(effects(each.member) == before and each.member.auth.enabled for each in site.members)

    play(tmp_path, scene, is_enabled=change != "enabling")


@pytest.mark.parametrize(("change", "command"), LOSSES)
def test_a_command_behind_the_change_at_the_leader_gets_the_error_of_a_new_one(
    tmp_path: Path, change: str, command: str
) -> None:
    async def scene(site: Site) -> None:
        leader = site.leader
        before = effects(leader.member)
        await site.slow_leader(CHANGES[change])
        error = await refusal(send(leader, COMMANDS[command], site.admin))
        assert error == await refusal(send(leader, COMMANDS[command], site.admin))
        assert effects(leader.member) == before
        assert leader.member.auth.enabled

    play(tmp_path, scene, is_enabled=change != "enabling")


def test_a_command_in_one_batch_with_the_change_is_refused(tmp_path: Path) -> None:
    async def scene(site: Site) -> None:
        changed = send(site.leader, CHANGES["password"], site.root)
        added = send(site.leader, COMMANDS["add a user"], site.admin)
        assert await refusal(added) == errors.INVALID_AUTH_TOKEN.message
        await changed
        assert site.leader.member.auth.user("backdoor") is None

    play(tmp_path, scene)


def test_a_new_leader_heeds_the_change_that_it_has_not_applied(tmp_path: Path) -> None:
    async def scene(site: Site) -> None:
        heir = site.follower
        site.voters.disk(heir.member).seconds = 0.2
        site.network.lost = {MessageType.MsgAppResp, MessageType.MsgHeartbeat}
        last = heir.member.consensus.node.last_index
        changed = send(site.leader, CHANGES["password"], site.root)
        await until(lambda: heir.member.consensus.node.last_index > last)
        site.network.isolated.add(site.leader.member.id)
        site.network.lost = {MessageType.MsgAppResp}
        await asyncio.sleep(0.3)
        node = heir.member.consensus.node
        node.step(Message(MessageType.MsgTimeoutNow, to=node.id, from_=node.lead, term=node.term))
        await until(lambda: node.is_leader)
        added = send(heir, COMMANDS["add a user"], site.admin)
        await asyncio.sleep(0.1)
        assert heir.member.applied_index == last
        site.network.lost = set()
        assert await refusal(added) == errors.INVALID_AUTH_TOKEN.message
        await refusal(changed)

    play(tmp_path, scene)


def test_a_follower_catches_up_before_it_asks_a_leader_that_cannot_date_the_password(tmp_path: Path) -> None:
    async def scene(site: Site) -> None:
        lagging, heir = site.follower, site.third.member
        site.network.isolated.add(lagging.member.id)
        await send(site.leader, CHANGES["password"], site.root)
        await level(site.leader.member, heir)
        heir.auth.load()  # as at a start
        await site.leader.member.transfer.move(heir.id, gives_up_early=False)
        site.network.lost = {MessageType.MsgApp}
        site.network.heal()
        await until(lambda: lagging.member.leader == heir.id)
        added = send(lagging, COMMANDS["add a user"], site.admin)
        await asyncio.sleep(0.3)
        site.network.lost = set()
        assert await refusal(added) == errors.INVALID_AUTH_TOKEN.message
        assert heir.auth.user("backdoor") is None

    play(tmp_path, scene)


@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_that_has_waited_for_a_harmless_change_succeeds(tmp_path: Path, command: str) -> None:
    async def scene(site: Site) -> None:
        answer, proposal = await site.delayed(COMMANDS[command], site.admin)
        await site.slow_leader(rpc.AuthUserGrantRoleRequest(user="admin", role="root"))
        site.network.deliver(proposal)
        await answer

    play(tmp_path, scene)


def test_a_start_of_the_leader_costs_no_sender_its_right(tmp_path: Path) -> None:
    async def scene(site: Site) -> None:
        answer, proposal = await site.delayed(COMMANDS["add a user"], site.admin)
        await send(site.leader, rpc.AuthRoleAddRequest(name="later"), site.root)
        site.leader.member.auth._passwords.clear()
        site.leader.member.auth.load()
        site.network.deliver(proposal)
        await answer

    play(tmp_path, scene)


def test_commands_about_other_users_wait_for_nothing(tmp_path: Path) -> None:
    """Not even for the attempts of a stranger to delete their sender."""

    async def scene(site: Site) -> None:
        names = [f"user {number}" for number in range(30)]
        site.voters.disk(site.leader.member).seconds = 2.0
        applied = site.leader.member.applied_index
        await refusal(send(site.follower, CHANGES["deletion"]))
        for requests in (
            [rpc.AuthUserAddRequest(name=name, options={"no_password": True}) for name in names],
            [rpc.AuthUserGrantRoleRequest(user=name, role="root") for name in names],
            [rpc.AuthUserDeleteRequest(name=name) for name in names],
        ):
            await asyncio.gather(*(send(site.follower, request, site.admin) for request in requests))
        assert site.leader.member.applied_index == applied

    play(tmp_path, scene)
