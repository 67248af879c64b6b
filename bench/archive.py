"""Measures the CPU that `--archive` adds to the puts of 64 clients.

A shared machine drifts by more than the cost in question. So the members with and without an archive stay up
and take turns in short slices, whose sums are compared. A busy member archives after every 4 MiB, so the sums
include the writing. The daily base is not included.
"""

from __future__ import annotations

import random
import secrets
import tempfile
from math import ceil, sqrt
from pathlib import Path
from statistics import mean, pstdev

from bench.load import LoadFailed, Sample, run
from bench.pages import write_page
from bench.programs import Programs
from bench.rounds import Settings, running
from bench.servers import PYETCD, Server
from bench.workloads import SMALL_KEYS

OFF, PLAIN, ENCRYPTED = "off", "plain", "encrypted"
SLICE_SECONDS = 0.3
LOAD = {"clients": 64, "conns": 16, "keys": SMALL_KEYS, "seconds": SLICE_SECONDS}


class _Member(Server):
    def __init__(self, programs: Programs, *flags: str) -> None:
        super().__init__(PYETCD, programs)
        self._archive_flags = flags

    def _command(self) -> list[str]:
        return [*super()._command(), *self._archive_flags]


def measure(settings: Settings, out: Path) -> str:
    """Write archive.md into `out`, and return its text."""
    programs = settings.programs
    with tempfile.TemporaryDirectory(prefix="bench-archive-") as place:
        key = Path(place, "key")
        key.write_text(secrets.token_hex(32))
        members = {
            OFF: _Member(programs),
            PLAIN: _Member(programs, f"--archive={place}/{PLAIN}"),
            ENCRYPTED: _Member(programs, f"--archive={place}/{ENCRYPTED}", f"--archive-key-file={key}"),
        }
        seen: dict[str, list[Sample]] = {name: [] for name in members}
        with running(members):
            for _ in range(ceil(settings.rounds * settings.seconds / SLICE_SECONDS)):
                for name in random.sample(list(members), len(members)):
                    seen[name].append(run(programs, members[name], "put", **LOAD))
            if not all(any(Path(place, name).glob("*/bases/*.base")) for name in (PLAIN, ENCRYPTED)):
                raise LoadFailed("a member did not archive")
    method = f"64 clients, an archive in a directory, {len(seen[OFF])} slices of {SLICE_SECONDS} s."
    return write_page(out / "archive.md", None, "Puts with the archive on", method, _table(seen))


def _cpu_us(samples: list[Sample]) -> float:
    return sum(sample.cpu_seconds for sample in samples) / sum(sample.ops for sample in samples) * 1e6


def _added(samples: list[Sample], without: list[Sample]) -> str:
    differences = [a.cpu_us_per_op - b.cpu_us_per_op for a, b in zip(samples, without, strict=True)]
    error = pstdev(differences) / sqrt(len(differences))
    return f"{_cpu_us(samples) / _cpu_us(without) - 1:+.1%} ± {error / _cpu_us(without):.1%}"


def _table(seen: dict[str, list[Sample]]) -> str:
    lines = [
        "| archive | puts per s | server CPU, µs per put | added, with its standard error |",
        "| --- | ---: | ---: | ---: |",
    ]
    for name, samples in seen.items():
        rate = mean(sample.throughput for sample in samples)
        added = "" if name == OFF else _added(samples, seen[OFF])
        lines.append(f"| {name} | {rate:,.0f} | {_cpu_us(samples):.1f} | {added} |")
    return "\n".join(lines)
