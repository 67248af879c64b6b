"""`python -m bench.replicas`: the CPU time of three voters whose heaviest readers are at a follower, and then
at a replica.
"""

from __future__ import annotations

import argparse
from contextlib import ExitStack
from statistics import median
from tempfile import TemporaryDirectory

from bench import slow_syncs
from bench.cluster import Cluster, Member
from bench.load import Sample, run
from bench.pages import line, median_and_range, parser_of, programs_of, table, write_page
from bench.programs import Programs
from bench.rounds import progress, settle
from bench.servers import PYETCD
from bench.workloads import MEMBERS, SMALL_KEYS
from tests.support.ports import free_port

PUTS_PER_SECOND = 200
WATCHED_KEYS = 100
WATCHERS = 10_000
LISTERS = 4
CONNECTIONS = 16
CASES = FOLLOWER, REPLICA, IDLE = "readers at a follower", "readers at the replica", "no readers"


def _start(stack: ExitStack, kind: str, programs: Programs) -> tuple[Cluster, Member]:
    """Start three voters of a kind and a replica, with their files in memory."""
    voters, replica = (
        Cluster(kind, programs, MEMBERS),
        Member(PYETCD, programs, "r", (free_port(), free_port())),
    )
    directory = stack.enter_context(TemporaryDirectory(dir=slow_syncs.MEMORY))
    for member in *voters.members, replica:
        stack.callback(member.discard, at_once=True)
        member.flags = [f"--data-dir={directory}/{member.name}", "--strict-reconfig-check=false"]
    voters.start()
    run(programs, voters.leader(), "add-learner", peer_url=replica.peer_url)
    run(programs, voters, "fill", clients=8, keys=SMALL_KEYS)
    replica.initial_cluster = f"{voters.members[0].initial_cluster},{replica.name}={replica.peer_url}"
    replica.flags.append("--replica")
    replica.begin()
    replica.wait_healthy()
    return voters, replica


def _measure(
    programs: Programs, voters: Cluster, read_at: Member | None, seconds: float
) -> tuple[float, str]:
    """Return the voters' millicores during the puts, and what the readers have got meanwhile."""
    puts: list[Sample] = []

    def put() -> None:
        options = {"rate": PUTS_PER_SECOND, "conns": MEMBERS, "keys": WATCHED_KEYS, "seconds": seconds}
        puts.append(run(programs, voters, "steady-puts", **options))

    work = ""
    if read_at is None:
        put()
    else:
        options = {"watchers": WATCHERS, "keys": WATCHED_KEYS, "clients": LISTERS, "conns": CONNECTIONS}
        read = run(programs, read_at, "readers", put, **options)
        work = f"{read.ops:,} events, {read.extra / read.seconds:.0f} lists a second"
    return 1000 * puts[0].cpu_seconds / puts[0].seconds, work


def _row(kind: str, programs: Programs, options: argparse.Namespace) -> list[str]:
    millicores: dict[str, list[float]] = {case: [] for case in CASES}
    with ExitStack() as stack:
        voters, replica = _start(stack, kind, programs)
        for _ in range(options.rounds):
            leader = voters.leader()
            follower = next(member for member in voters.members if member is not leader)
            for case, read_at in zip(CASES, (follower, replica, None), strict=True):
                settle(voters)
                used, work = _measure(programs, voters, read_at, options.seconds)
                millicores[case].append(used)
                progress(line([kind, case, f"{used:.0f} millicores", work]))
    ratio = median(millicores[REPLICA]) / median(millicores[IDLE])
    return [kind, *map(median_and_range, millicores.values()), f"{ratio:.2f}×"]


def main() -> int:
    parser = parser_of("replicas", __doc__)
    parser.add_argument("--rounds", type=int, default=3, help="of each case (default 3)")
    parser.add_argument("--seconds", type=float, default=6.0, help="of one round (default 6)")
    options = parser.parse_args()
    programs = programs_of(options)
    rows = [_row(kind, programs, options) for kind in options.servers]
    method = (
        f"Three voters get {PUTS_PER_SECOND} puts a second to {WATCHED_KEYS} keys, and have a pyetcd replica "
        f"in all cases. The readers are {WATCHERS:,} watchers of those keys, and {LISTERS} clients that list "
        f"{SMALL_KEYS:,} other keys linearizably, again and again. Figures are the user and system time of "
        f"the three voters in millicores: medians of {options.rounds} rounds of {options.seconds:g} s, with "
        "their range in parentheses. The ratio divides the second case by the third."
    )
    print(write_page(options.out, programs, "Replicas", method, table(["voters"], [*CASES, "ratio"], rows)))
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
