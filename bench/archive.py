"""Measures the CPU that `--archive` adds to the puts of 64 clients.

Rounds alternate between members with and without an archive. A busy member archives after every 4 MiB, so
each round includes the writing. The daily base is not included.
"""

from __future__ import annotations

import secrets
import tempfile
from pathlib import Path
from statistics import median

from bench.load import LoadFailed, Sample, run
from bench.machine import Machine
from bench.programs import Programs
from bench.rounds import Settings, running, tell
from bench.servers import PYETCD, Server
from bench.workloads import ARCHIVE, SMALL_KEYS

OFF, PLAIN, ENCRYPTED = "off", "plain", "encrypted"
ADDED_MAX = 0.05


class _Member(Server):
    def __init__(self, programs: Programs, *flags: str) -> None:
        super().__init__(PYETCD, programs)
        self._archive_flags = flags

    def _command(self) -> list[str]:
        return [*super()._command(), *self._archive_flags]


def measure(settings: Settings, machine: Machine, out: Path) -> str:
    """Write archive.md into `out`, and return its text."""
    programs = settings.programs
    seen: dict[str, list[Sample]] = {OFF: [], PLAIN: [], ENCRYPTED: []}
    for number in range(1, settings.rounds + 1):
        for name, samples in seen.items():
            with tempfile.TemporaryDirectory(prefix="bench-archive-") as place:
                key = Path(place, "key")
                key.write_text(secrets.token_hex(32))
                flags = [] if name == OFF else [f"--archive={place}"]
                member = _Member(programs, *flags, *([f"--archive-key-file={key}"] * (name == ENCRYPTED)))
                with running({name: member}):
                    load = {"clients": 64, "conns": 16, "keys": SMALL_KEYS, "seconds": settings.seconds}
                    samples.append(run(programs, member, "put", **load))
                    if flags and not any(Path(place).glob("*/bases/*.base")):
                        raise LoadFailed("the member did not archive")
            tell(settings, ARCHIVE, number, name, samples[-1])
    text = _table(seen, machine)
    out.mkdir(parents=True, exist_ok=True)
    (out / "archive.md").write_text(text)
    return text


def _table(seen: dict[str, list[Sample]], machine: Machine) -> str:
    costs = {name: median(sample.cpu_us_per_op for sample in samples) for name, samples in seen.items()}
    lines = [
        "# Puts with the archive on\n",
        f"64 clients, an archive in a directory, medians of {len(seen[OFF])} rounds. The target is less than "
        f"{ADDED_MAX:.0%} more CPU. {machine.cores} cores of {machine.cpu}, {machine.python}.\n",
        "| archive | puts per s | server CPU, µs per put | added |",
        "| --- | ---: | ---: | ---: |",
    ]
    for name, samples in seen.items():
        rate = median(sample.throughput for sample in samples)
        added = "" if name == OFF else f"{costs[name] / costs[OFF] - 1:+.1%}"
        lines.append(f"| {name} | {rate:,.0f} | {costs[name]:.1f} | {added} |")
    return "\n".join(lines) + "\n"
