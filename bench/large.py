"""Measures memory, restart, reads and upkeep at a million keys, and many watchers and expiring leases.

Each round of memory needs new servers. All other rounds alternate between the same two.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import partial

from bench.load import run
from bench.process import anonymous_bytes
from bench.results import Comparison
from bench.rounds import Pair, Settings, both, progress, settle, tell
from bench.servers import Server
from bench.workloads import (
    EXPIRE,
    EXPIRE_TITLE,
    LARGE,
    LATE,
    LEASES_PER_KEY,
    MEMORY,
    RESTART,
    SLOWEST,
    WATCHER_MEMORY,
    WATCHER_MEMORY_TITLE,
    WATCHERS,
    WATCHERS_PER_CONNECTION,
    WORK,
)

PAGE_SECONDS = 10.0  # Go needs minutes for all pages, so the rate is measured for this long
WRITERS = 4  # beside a defragmentation
MIB = 1 << 20


def large(settings: Settings, wanted: Collection[str]) -> list[Comparison]:
    """Run the wanted workloads of `LARGE`."""
    made = {
        name: Comparison(name, title.format(keys=f"{settings.keys:,}"))
        for name, title in LARGE.items()
        if name in wanted
    }
    if not made:
        return []
    if "memory-fresh" in made or "memory" in made:
        for _ in range(settings.rounds - 1):  # the last round's servers stay for the other workloads
            with both(settings) as servers:
                _fill(settings, servers, made)
    with both(settings) as servers:
        _fill(settings, servers, made)
        for name in ("stream", "keys-only", "large-pages"):
            if name in made:
                _read_all(settings, servers, made[name])
        if "restart" in made or "memory-restarted" in made:
            _restart(settings, servers, made.get("restart"), made.get("memory-restarted"))
        if "page" in made:
            _page(settings, servers, made["page"])
        if "defragment" in made:
            _defragment(settings, servers, made["defragment"])
        if "memory-deleted" in made:
            for server in servers.values():
                run(settings.programs, server, "delete-all", clients=1)
            _memory(servers, made["memory-deleted"])
    return list(made.values())


def _fill(settings: Settings, servers: Pair, made: Mapping[str, Comparison]) -> None:
    """Write the keys, and note the memory before and after if `made` asks for it."""
    if "memory-fresh" in made:
        _memory(servers, made["memory-fresh"])
    for kind, server in servers.items():
        sample = run(settings.programs, server, "fill", clients=8, keys=settings.keys)
        progress(f"fill {kind:6}  {settings.keys:,} keys in {sample.seconds:.1f} s")
    if "memory" in made:
        _memory(servers, made["memory"])


def _memory(servers: Pair, comparison: Comparison) -> None:
    for server in servers.values():
        settle(server)
        _note_memory(server, comparison)


def _note_memory(server: Server, comparison: Comparison) -> None:
    mib = anonymous_bytes(server.pid) / MIB
    comparison.note(server.kind, MEMORY, mib)
    progress(f"{comparison.name} {server.kind:6}  {mib:,.0f} MiB")


def _read_all(settings: Settings, servers: Pair, comparison: Comparison) -> None:
    for number in range(1, settings.rounds + 1):
        for kind, server in servers.items():
            server.warm()
            sample = run(settings.programs, server, comparison.name, clients=1, keys=settings.keys)
            comparison.note_sample(kind, sample)
            tell(settings, comparison.name, number, kind, sample)


def _restart(
    settings: Settings, servers: Pair, restart: Comparison | None, memory: Comparison | None
) -> None:
    for number in range(1, settings.rounds + 1):
        for kind, server in servers.items():
            server.stop()
            seconds = server.start()
            progress(f"restart {number}/{settings.rounds} {kind:6}  {seconds:.2f} s")
            if restart is not None:
                restart.note(kind, RESTART, seconds)
        if memory is not None:
            _memory(servers, memory)


def _page(settings: Settings, servers: Pair, comparison: Comparison) -> None:
    for number in range(1, settings.rounds + 1):
        for kind, server in servers.items():
            sample = run(
                settings.programs, server, "page", clients=8, keys=settings.keys, seconds=PAGE_SECONDS
            )
            comparison.note_sample(kind, sample)
            tell(settings, comparison.name, number, kind, sample)


def _defragment(settings: Settings, servers: Pair, comparison: Comparison) -> None:
    """Record the CPU time beyond that of the puts, of which a server that stands still answers fewer."""
    options = {"clients": WRITERS, "keys": settings.keys, "seconds": settings.seconds}
    for number in range(1, settings.rounds + 1):
        for kind, server in servers.items():
            server.warm()
            put_seconds = run(settings.programs, server, "put-paced", **options).cpu_us_per_op / 1e6
            sample = run(settings.programs, server, "defragment", **options)
            cpu, slowest = max(sample.cpu_seconds - sample.ops * put_seconds, 0.0), sample.max_us / 1000
            comparison.note(kind, WORK, cpu)
            comparison.note(kind, SLOWEST, slowest)
            progress(
                f"defragment {number}/{settings.rounds} {kind:6}  {sample.seconds:.1f} s  CPU {cpu:.2f} s "
                f"of {sample.cpu_seconds:.2f} s  slowest put {slowest:.0f} ms"
            )


def watcher_memory(settings: Settings) -> Comparison:
    """Measure the memory of new servers while they hold many watchers, each of its own key."""
    comparison = Comparison(WATCHER_MEMORY, WATCHER_MEMORY_TITLE)
    options = {"watchers": WATCHERS, "conns": WATCHERS // WATCHERS_PER_CONNECTION, "seconds": 1.0}
    for _ in range(settings.rounds):
        with both(settings) as servers:
            for server in servers.values():
                note = partial(_note_memory, server, comparison)
                run(settings.programs, server, "watch-hold", note, **options)
    return comparison


def expire(settings: Settings) -> Comparison:
    """Measure how late the last key is deleted when many one-key leases expire at once. Takes a minute."""
    leases = max(int(settings.keys * LEASES_PER_KEY), 1)
    comparison = Comparison(EXPIRE, EXPIRE_TITLE.format(leases=f"{leases:,}"))
    with both(settings) as servers:
        for kind, server in servers.items():
            sample = run(settings.programs, server, "expire", clients=64, conns=16, keys=leases)
            comparison.note(kind, LATE, sample.extra)
            progress(f"{EXPIRE} {kind:6}  the last of {leases:,} keys went {sample.extra:.1f} s late")
    return comparison
