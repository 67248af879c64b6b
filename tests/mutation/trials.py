"""Tries mutants in a copy of the checkout, which holds no compiled modules.

A *step* is a test or a seed. Each is run once without a mutant, to record the lines that it reaches. A mutant
then meets only the steps that reach it, the quickest first. A failure or a hang kills it only if the step
does so again, and passes without the mutant: a busy machine or a fault of the code must not hide a survivor.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib.util import cache_from_source
from itertools import accumulate
from pathlib import Path

from tests.mutation.mutants import Mutant
from tests.mutation.probe import START, Order, Reach

COPIED = ("src", "tests", "scripts")
LINKED = ("pyproject.toml", "bench", "build/go", ".venv")
PROBE = ("tests/mutation/probe.py", "tests/support/tracing.py")
LIMIT_SECONDS = 4.0  # for each step, and in addition
LIMIT_FACTOR = 3  # times as long as it took while it was recorded

Steps = dict[str, Reach]


class Copy:
    """A copy of the checkout at `root`. It runs one process at a time."""

    def __init__(self, checkout: Path, root: Path) -> None:
        self.root = root.resolve()
        self.source = self.root / "src" / "pyetcd"
        self._records = checkout / "build" / "mutate"
        self._vectors = checkout.parent / "shared" / "raft-vectors"  # where the checkout's tests look
        self._passes: set[str] = set()
        made = shutil.ignore_patterns("__pycache__", "*.cpython-*.so")
        for name in COPIED:
            shutil.copytree(checkout / name, self.root / name, ignore=made)
        for name in ("build", "tmp"):
            (self.root / name).mkdir()
        for name in LINKED:
            if (checkout / name).exists():
                (self.root / name).symlink_to(checkout / name)

    def tests(self, package: str, places: Sequence[str]) -> Steps:
        """Return the sound tests in these files or folders. Only what has changed is recorded again."""
        paths = [self.root / place for place in places]
        files = [file for path in paths for file in ([path] if path.is_file() else path.rglob("test_*.py"))]
        code = _digest(self.source / package)
        names = {str(file.relative_to(self.root)): file for file in sorted(files)}
        records = {name: self._record(package, name, code, _digest(file)) for name, file in names.items()}
        new = [name for name, record in records.items() if not record.exists()]
        steps = self._recorded(Order(files=new, steps={}, record=[package])) if new else {}
        if steps is None:
            raise SystemExit(f"the tests cannot be run:\n{self._output()}")
        for name, record in records.items():
            own = {step: reach for step, reach in steps.items() if step.startswith(f"{name}::")}
            if name not in new:
                steps |= json.loads(record.read_text())
            elif own and not any(reach["failed"] for reach in own.values()):  # else it may run next time
                record.write_text(json.dumps(own))
        for name in [name for name, reach in steps.items() if reach["failed"]]:
            print(f"{name} fails without a mutant, and is left out", flush=True)
            del steps[name]
        return steps

    def seeds(self, packages: Sequence[str], seeds: Sequence[int]) -> Steps:
        """Return those of the seeds that pass."""
        code = _digest(self.source), _digest(self.root / "tests" / "simulator")
        steps: Steps = {}
        for seed in seeds:
            record = self._record(seed, *packages, *code)
            if not record.exists():
                order = Order(files=[], steps={f"seed {seed}": 0.0}, record=list(packages))
                record.write_text(json.dumps(self._recorded(order) or {}))
            steps |= json.loads(record.read_text())
            if f"seed {seed}" not in steps:
                print(f"seed {seed} fails without a mutant, and is left out", flush=True)
        return steps

    def _record(self, *key: object) -> Path:
        self._records.mkdir(parents=True, exist_ok=True)
        key += tuple(_digest(self.root / file) for file in PROBE)
        return self._records / f"{hashlib.sha256(repr(key).encode()).hexdigest()[:24]}.json"

    def _recorded(self, order: Order) -> Steps | None:
        reach = self.root / "reach.json"
        reach.unlink(missing_ok=True)
        if self._run(order) == START or not reach.exists():
            return None
        steps: Steps = json.loads(reach.read_text())
        steps.pop(START)
        return steps

    def killer(self, mutant: Mutant, steps: Steps) -> str:
        """Return the first of the steps that fails because of the mutant, or an empty string."""
        limits = {name: LIMIT_SECONDS + LIMIT_FACTOR * reach["seconds"] for name, reach in steps.items()}
        files = sorted({name.partition("::")[0] for name in steps if "::" in name})
        while limits:
            with self._mutated(mutant):
                failed = self._run(Order(files=files, steps=limits, record=[]))
                if not failed:
                    break
                alone = Order(files=files, steps={k: v for k, v in limits.items() if k == failed}, record=[])
                fails_again = self._run(alone)
            if fails_again and (failed in self._passes or not self._run(alone)):
                self._passes.add(failed)
                return failed
            if failed == START:
                raise SystemExit(f"the tests cannot be run:\n{self._output()}")
            names = list(limits)
            limits = {name: limits[name] for name in names[names.index(failed) + 1 :]}
        return ""

    @contextmanager
    def _mutated(self, mutant: Mutant) -> Iterator[None]:
        file = self.source / mutant.module
        original = file.read_text()
        _rewrite(file, mutant.source())
        try:
            yield
        finally:
            _rewrite(file, original)

    def _run(self, order: Order) -> str:
        """Return the step in which the probe failed, or an empty string."""
        (self.root / "order.json").write_text(json.dumps(order))
        (self.root / "step").write_text(START)
        path = os.pathsep.join(str(self.root / name) for name in ("src", "."))
        environment = {**os.environ, "PYTHONPATH": path, "PYTHONHASHSEED": "0"}
        environment["WAIVE"] = f"mypyc {os.environ.get('WAIVE', '')}"
        environment |= {"PYTHONDONTWRITEBYTECODE": "", "TMPDIR": str(self.root / "tmp")}
        environment.setdefault("RAFT_VECTORS", str(self._vectors))
        with (self.root / "output").open("w") as output:
            process = subprocess.Popen(
                [sys.executable, "-m", "tests.mutation.probe"],
                cwd=self.root,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        try:
            code = process.wait()
        finally:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)  # with whatever a test has started
        for left in (self.root / "tmp").iterdir():
            shutil.rmtree(left, ignore_errors=True)
        return (self.root / "step").read_text() if code else ""

    def _output(self) -> str:
        return (self.root / "output").read_text(errors="replace")


def reaching(mutant: Mutant, steps: Steps) -> Steps:
    """Return the steps that run the mutant's statement, the quickest first."""
    lines, module = set(mutant.lines), mutant.module
    found = (name for name, reach in steps.items() if lines.intersection(reach["lines"].get(module, ())))
    return {name: steps[name] for name in sorted(found, key=lambda name: steps[name]["seconds"])}


def within(seconds: float, steps: Steps) -> Steps:
    """Return the first step, and those that followed it within so many seconds when they were recorded."""
    starts = accumulate((reach["seconds"] for reach in steps.values()), initial=0.0)
    return {name: steps[name] for name, start in zip(steps, starts, strict=False) if start <= seconds}


def _rewrite(file: Path, text: str) -> None:
    file.write_text(text)
    # Bytecode counts as fresh if the source has the same size and was written in the same second.
    Path(cache_from_source(str(file))).unlink(missing_ok=True)


def _digest(path: Path) -> str:
    files = [path] if path.is_file() else sorted(path.rglob("*.py"))
    return hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()
