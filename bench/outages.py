"""`python -m bench.outages`: what Go's client sees when one thing fails in a cluster with default timers.

python -m bench.outages --faults leader-kill,leader-cut --members 5 --rounds 10
python -m bench.outages --servers pyetcd+go,go+pyetcd    mixed clusters, which the first program leads
python -m bench.outages --servers pyetcd+old/bin         beside the `etcd` in that folder

It needs root, nftables and strace.
"""

from __future__ import annotations

import argparse
import json
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from itertools import cycle, pairwise, product
from pathlib import Path
from subprocess import PIPE, Popen
from tempfile import TemporaryDirectory
from typing import NamedTuple

import grpc

from bench import faults
from bench.cluster import Cluster, Member
from bench.load import LoadFailed
from bench.pages import (
    add_choices,
    line,
    median_and_range,
    parser_of,
    programs_of,
    table,
    write_page,
    write_rounds,
)
from bench.programs import BUILT, Programs
from bench.rounds import progress
from bench.servers import GO, KINDS, PYETCD, ServerFailed
from bench.slow_syncs import MEMORY

SLOW_SECONDS = 0.25
LEASE_NOT_FOUND = "etcdserver: requested lease not found"
GROUPS = {
    "others": "Clients of the other members",
    "all": "A client with all endpoints",
    "victim": "The client whose only endpoint is the member that the fault hits",
}
FAILED = "failed calls of a client with all endpoints"

Figures = dict[str, float]
"""By the heading of their column."""


class Span(NamedTuple):
    """In seconds after the fault: when the load ends, and from when a call is late."""

    end: float
    late: float


USUAL = Span(end=8.0, late=4.0)
OF_DISKS = Span(end=15.0, late=4.0)
OF_SICKNESS = Span(end=25.0, late=15.0)
SPANS = {
    "disk": OF_DISKS,
    "slowdisk": OF_DISKS,
    "stall": OF_DISKS,
    "starve": OF_SICKNESS,
    "loss": OF_SICKNESS,
}


class Call(NamedTuple):
    """As in `bench/go/cmd/outage`. Times are seconds since the fault."""

    group: str
    kind: str
    key: str
    began: float
    ended: float
    error: str


class Record(NamedTuple):
    """All that the clients saw in one round."""

    calls: list[Call]
    events: list[float]
    watch_ended: float
    versions: dict[str, int]


@contextmanager
def running_members(mixture: str, programs: Programs, options: argparse.Namespace) -> Iterator[list[Member]]:
    """Start members that take the programs of `mixture` in turn. The first one leads. Raises ServerFailed."""
    cluster = Cluster("members", programs, options.members)
    members = list(cluster.members)
    known = {GO: programs.etcd, PYETCD: programs.pyetcd / "etcd"}
    groups = [member.peer_port for member in members]
    with TemporaryDirectory(dir=MEMORY) as directory, faults.firewall(groups), ExitStack() as cleanup:
        for member, program in zip(members, cycle(mixture.split("+"))):
            cleanup.callback(member.discard, at_once=True)
            member.executable = known.get(program, Path(program, "etcd").absolute())
            member.launcher = faults.in_group(member.peer_port)
            member.flags = [f"--data-dir={directory}/{member.name}", *options.flags]
        cluster.start()
        faults.move_leader(cluster.leader(), members[0])
        yield members


def record_fault(fault: str, members: Sequence[Member], seconds: float) -> Record:
    """Cause the fault under load. The first of `members` must lead. Raises LoadFailed."""
    victim = members[1] if fault.startswith("follower") else members[0]
    others = [member for member in members if member is not victim]
    spared = ",".join(member.endpoint for member in others)
    command = [str(BUILT / "outage"), f"-victim={victim.endpoint}", f"-others={spared}", f"-span={seconds}s"]
    with Popen(command, stdout=PIPE, text=True) as load, ExitStack() as cleanup:
        assert load.stdout is not None
        if load.stdout.readline():
            faults.cause(fault, victim, others, cleanup)
        output = load.stdout.read()
    if load.returncode != 0:
        raise LoadFailed(f"the clients could not finish after the fault {fault}")
    seen = json.loads(output)
    return Record(calls=[Call(**call) for call in seen.pop("calls")], **seen)


def longest_gap(moments: Iterable[float], end: float) -> float:
    """Return the longest time between the fault and `end` that has none of `moments`."""
    within = sorted(moment for moment in moments if 0 < moment < end)
    return max(later - earlier for earlier, later in pairwise([0.0, *within, end]))


def cluster_figures(record: Record, seconds: float) -> Figures:
    puts = [call for call in record.calls if call.kind == "put" and not call.error]
    return {
        "pause of writes, s": longest_gap((put.ended for put in puts), seconds),
        "lost puts": sum(put.key not in record.versions for put in puts),
        "puts applied twice": sum(version > 1 for version in record.versions.values()),
        "watch silent, s": longest_gap(record.events, record.watch_ended),
        "watches ended": int(record.watch_ended < seconds),
    }


def client_figures(record: Record, group: str, late_seconds: float = USUAL.late) -> Figures:
    calls = [call for call in record.calls if call.group == group and call.ended > 0]
    failed = [call for call in calls if call.error]
    answered = [call for call in calls if not call.error]
    slow = [call for call in answered if call.ended - call.began > SLOW_SECONDS]
    return {
        "calls": len(calls),
        "late calls": sum(call.began >= late_seconds for call in calls),
        "failed": len(failed),
        "failed late": sum(call.began >= late_seconds for call in failed),
        "failed renewals": sum(call.kind == "renewal" for call in failed),
        "lost leases": len({call.key for call in failed if call.error == LEASE_NOT_FOUND}),
        "slow": len(slow),
        "slow late": sum(call.began >= late_seconds for call in slow),
        "slowest, s": max((call.ended - call.began for call in answered), default=0.0),
    }


def table_of(rounds: Mapping[tuple[str, str], Sequence[Figures]]) -> str:
    """Format one row for each fault and mixture."""
    columns = list(next(iter(rounds.values()))[0])
    rows = []
    for (fault, mixture), figures in rounds.items():
        cells = [median_and_range([one[column] for one in figures]) for column in columns]
        rows.append([faults.FAULTS[fault], mixture, *cells])
    return table(["fault", "servers"], columns, rows)


def main() -> int:
    options = _parser().parse_args()
    programs = programs_of(options)
    faults.enter_own_network()
    sections: dict[str, dict[tuple[str, str], list[Figures]]] = {}
    rounds: dict[str, dict[str, list[float]]] = {}
    failures = []
    for fault, _, mixture in product(options.faults, range(options.rounds), options.servers):
        span = SPANS.get(fault.rpartition("-")[2], USUAL)
        seconds = options.seconds or span.end
        try:
            with running_members(mixture, programs, options) as members:
                record = record_fault(fault, members, seconds)
        except (ServerFailed, LoadFailed, grpc.RpcError) as error:
            progress(str(error))
            failures.append(f"A round of {mixture} in which {faults.FAULTS[fault]} could not be completed.")
            continue
        by_title = {title: client_figures(record, group, span.late) for group, title in GROUPS.items()}
        by_title["The cluster"] = cluster_figures(record, seconds)
        for title, figures in by_title.items():
            sections.setdefault(title, {}).setdefault((fault, mixture), []).append(figures)
        failed = by_title[GROUPS["all"]]["failed"]
        rounds.setdefault(f"{fault}: {FAILED}", {}).setdefault(mixture, []).append(failed)
        errors = Counter(
            f"{call.group}, {call.kind}: {call.error:.70}" for call in record.calls if call.error
        )
        progress(line([fault, mixture, *(f"{count} × {error}" for error, count in sorted(errors.items()))]))
    tables = [f"## {title}\n\n{table_of(rows)}" for title, rows in sections.items()]
    paragraphs = [_method(options), *failures, *tables]
    print(write_page(options.out, programs, "What clients see of a fault", *paragraphs))
    write_rounds(options.out, rounds)
    return 1 if failures else 0


def _method(options: argparse.Namespace) -> str:
    spans = (
        f"{options.seconds:g} s after the fault"
        if options.seconds
        else f"{USUAL.end:g} s after the fault: {OF_DISKS.end:g} s if it hits a disk, and "
        f"{OF_SICKNESS.end:g} s if a member is starved or loses packets"
    )
    return (
        f"Each of {options.members} members has a Go client of its own, and one more client has all "
        "endpoints. Each client begins 40 puts, 20 linearizable gets and 10 renewals of a 5 s lease a "
        f"second, for {spans}. A call has 5 s to finish, and half of them "
        "require a leader. So does one watch at the member that the fault hits.\n\n"
        f"A stopped or killed member starts again after {faults.DOWN_SECONDS:g} s. Other faults last. Cuts, "
        f"and the loss of {faults.LOSS_PERCENT} % of packets, affect only the links between members. A slow "
        f"disk takes {faults.SLOW_SYNC_MS} ms for each sync. A stall lasts {faults.STALL_SECONDS:g} s, and "
        f"the next disk's begins {faults.BETWEEN_STALLS_SECONDS:g} s later. A starved process runs for "
        f"{faults.RUNNING_SECONDS:g} s after each pause of {faults.STARVED_SECONDS:g} s.\n\n"
        f"A late call began {USUAL.late:g} s or more after the fault, or {OF_SICKNESS.late:g} s if a member "
        "is starved or loses packets. A slow one succeeded after more than "
        f"{SLOW_SECONDS:g} s. Figures are the median and the range of {options.rounds} alternating rounds."
    )


def _mixtures(text: str) -> list[str]:
    for program in text.replace("+", ",").split(","):
        if program not in KINDS and not Path(program, "etcd").is_file():
            raise argparse.ArgumentTypeError(f"{program} is neither go, pyetcd nor a folder with an `etcd`")
    return text.split(",")


def _parser() -> argparse.ArgumentParser:
    parser = parser_of("outages", __doc__)
    parser.add_argument("--servers", type=_mixtures, default=KINDS, help="see above (default go,pyetcd)")
    add_choices(parser, "--faults", list(faults.FAULTS))
    parser.add_argument("--members", type=int, choices=(3, 5), default=3, help="(default 3)")
    parser.add_argument("--rounds", type=int, default=3, help="of each fault and server (default 3)")
    parser.add_argument(
        "--seconds", type=float, help="of load after the fault (default 8 to 25, by the fault)"
    )
    parser.add_argument("flags", nargs="*", help="for every member, after --")
    return parser


if __name__ == "__main__":
    raise SystemExit(main())
