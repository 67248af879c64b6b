"""Schedules in which `--initial-auth` must keep a new cluster closed, and leave any other as it is."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from pyetcd.proto.auth_pb2 import UserAddOptions
from pyetcd.proto.rpc_pb2 import (
    AuthDisableRequest,
    AuthDisableResponse,
    AuthenticateRequest,
    AuthenticateResponse,
    AuthUserAddRequest,
    AuthUserAddResponse,
)
from pyetcd.server.initial_auth import BadRootPassword
from pyetcd.store.cluster.side_files import GaveWay
from tests.simulator.loads.users import AUTH
from tests.simulator.schedules.healing import settled
from tests.simulator.schedules.healing_limits import ends_with, fork, wipe
from tests.simulator.schedules.stage import Schedule, Stage, failure_of
from tests.simulator.world.client import unary
from tests.simulator.world.machine import Machine

PASSWORD = "two words"


def set_flag(machines: Sequence[Machine], content: str = PASSWORD + "\r\n") -> None:
    for machine in machines:
        path = machine.disk.root / "password"
        path.write_text(content)
        machine.own_settings |= {
            "initial_auth": True,
            "initial_root_password_file": str(path),
            "bcrypt_cost": 4,
        }


def found_anew(stage: Stage, machines: Sequence[Machine], content: str = PASSWORD + "\r\n") -> None:
    fork(stage)
    for machine in machines:
        wipe(machine)
    set_flag(machines, content)
    for machine in machines:
        stage.start_again(machine)


async def _restart_all(stage: Stage) -> None:
    for machine in stage.machines:
        machine.kill()
    for machine in stage.machines:
        stage.start_again(machine)
    await stage.serves()


async def log_in(stage: Stage, machine: Machine) -> str:
    request = AuthenticateRequest(name="root", password=PASSWORD)
    return (await stage.ask(machine, AUTH + "Authenticate", request, AuthenticateResponse)).token


async def intrude(stage: Stage, machine: Machine) -> None:
    """Try to write without a login, for ever."""
    while await failure_of(stage.put(machine, b"intruder", seconds=1.0)):
        await asyncio.sleep(0.005)
    raise AssertionError(f"{machine.name} has served a client without a login")


async def a_new_cluster_is_never_open_wherever_its_start_is_interrupted(stage: Stage) -> None:
    """Each step raises the revision of the users, and all members are killed right after each."""
    found_anew(stage, stage.machines)
    async with asyncio.TaskGroup() as group:
        intruders = [group.create_task(intrude(stage, machine)) for machine in stage.machines]
        for revision in (2, 3, 4):
            await stage.until(
                lambda revision=revision: any(
                    each.member and each.member.auth.revision >= revision for each in stage.machines
                ),
                "no step is taken",
                step=0.0001,
            )
            assert not any(machine.is_ready for machine in stage.machines)
            for machine in stage.machines:
                machine.kill()
            for machine in stage.machines:
                stage.start_again(machine)
        await stage.serves()
        await asyncio.sleep(0.1)
        for intruder in intruders:
            intruder.cancel()
    for machine in stage.machines:
        assert await log_in(stage, machine)
        assert "user name is empty" in await failure_of(stage.put(machine, b"intruder"))


async def a_follower_sets_root_up_if_the_leader_lacks_the_flag(stage: Stage) -> None:
    follower = stage.others(await stage.leader())[0]
    follower.kill()
    set_flag([follower])
    stage.start_again(follower)
    await stage.serves()
    assert follower.member.auth.enabled
    assert await log_in(stage, follower)


async def a_cluster_with_a_key_stays_open_and_needs_no_password(stage: Stage) -> None:
    await stage.put(await stage.leader(), b"key")
    set_flag(stage.machines, "")
    await _restart_all(stage)
    await stage.put(await stage.leader(), b"key")


async def authentication_that_root_has_disabled_stays_off(stage: Stage) -> None:
    found_anew(stage, stage.machines)
    await stage.serves()
    assert not any(b"failed to apply" in line for *_, line in stage.cluster.journal.lines)
    leader = await stage.leader()
    root = (("token", await log_in(stage, leader)),)
    await unary(
        stage.around,
        leader.client_address,
        AUTH + "AuthDisable",
        AuthDisableRequest(),
        AuthDisableResponse,
        8.0,
        root,
    )
    await _restart_all(stage)
    await stage.put(await stage.leader(), b"key")


async def an_empty_password_ends_a_member_before_it_serves(stage: Stage) -> None:
    found_anew(stage, stage.machines, "\n")
    await ends_with(stage, stage.machines[0], BadRootPassword)
    assert "is empty" in str(stage.machines[0].failure)
    assert not any(machine.is_ready for machine in stage.machines)


async def a_root_that_lacks_the_password_is_not_locked_in(stage: Stage) -> None:
    """A client has added it while the empty cluster was open."""
    machine = await stage.leader()
    root = AuthUserAddRequest(name="root", options=UserAddOptions(no_password=True))
    await stage.ask(machine, AUTH + "UserAdd", root, AuthUserAddResponse)
    machine.kill()
    set_flag([machine])
    stage.start_again(machine)
    await ends_with(stage, machine, BadRootPassword)
    assert "has a user root already" in str(machine.failure)
    assert not machine.is_ready


async def an_interrupted_start_goes_on_only_with_the_password_that_root_has_got(stage: Stage) -> None:
    (machine,) = stage.machines
    found_anew(stage, [machine])
    await stage.until(lambda: machine.member and machine.member.auth.revision > 2, "no root", step=0.0001)
    machine.kill()
    set_flag([machine], "another")
    stage.start_again(machine)
    await ends_with(stage, machine, BadRootPassword)
    set_flag([machine])
    stage.start_again(machine)
    await stage.serves()
    assert await log_in(stage, machine)


async def a_cluster_with_only_its_initial_root_gives_way_to_the_last_copy(stage: Stage) -> None:
    survivor = await settled(stage)
    pair = stage.others(survivor)
    survivor.kill()
    found_anew(stage, pair)
    await stage.serves(*pair)
    assert all(machine.member.auth.enabled for machine in pair)
    stage.start_again(survivor)
    await ends_with(stage, pair[0], GaveWay)
    assert survivor.failure is None


SCHEDULES = (
    Schedule(a_new_cluster_is_never_open_wherever_its_start_is_interrupted),
    Schedule(a_follower_sets_root_up_if_the_leader_lacks_the_flag),
    Schedule(a_cluster_with_a_key_stays_open_and_needs_no_password),
    Schedule(authentication_that_root_has_disabled_stays_off),
    Schedule(an_empty_password_ends_a_member_before_it_serves, size=1),
    Schedule(a_root_that_lacks_the_password_is_not_locked_in, size=1),
    Schedule(an_interrupted_start_goes_on_only_with_the_password_that_root_has_got, size=1),
    Schedule(a_cluster_with_only_its_initial_root_gives_way_to_the_last_copy),
)
