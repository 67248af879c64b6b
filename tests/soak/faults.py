"""The faults of the soak. Each hits one member while its block runs, and may leave that member dead."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from bench.faults import drop_packets, links_between, pass_packets
from tests.clusters.members import Member
from tests.soak.deployment import Site
from tests.support.volumes import extents_of

Fault = Callable[[Site, Member], AbstractContextManager[None]]


@contextmanager
def cut_off(site: Site, member: Member) -> Iterator[None]:
    drop_packets(links_between(member.peer_port, [peer.peer_port for peer in site.cluster.others(member)]))
    yield
    pass_packets()


@contextmanager
def frozen(site: Site, member: Member) -> Iterator[None]:
    member.freeze()
    yield
    member.thaw()


def disk_frozen(site: Site, member: Member) -> AbstractContextManager[None]:
    return site.volumes[member].frozen()


@contextmanager
def killed(site: Site, member: Member) -> Iterator[None]:
    """Its page cache goes too, which shows whether it has relied on what an earlier failure left there."""
    member.kill()
    site.volumes[member].reboot()
    yield


def disk_full(site: Site, member: Member) -> AbstractContextManager[None]:
    return site.volumes[member].full()


@contextmanager
def disk_failing(site: Site, member: Member) -> Iterator[None]:
    """Let the writes of the log fail, at which the member must exit."""
    member.freeze()  # nothing may write the blocks while they are taken away
    log = max(member.data.glob("member/wal/*.wal"))
    with site.volumes[member].failing(extents_of(log)):
        member.thaw()
        yield
        member.wait_end()


SURVIVABLE: tuple[Fault, ...] = (cut_off, frozen, disk_frozen)
DEADLY: tuple[Fault, ...] = (killed, disk_full, disk_failing)
