"""`make simulate-coverage`: which branches do random runs never take?

python -m tests.simulator.coverage_report SECONDS             new seeds for so long
python -m tests.simulator.coverage_report --seeds 1-40        these, however long they take
python -m tests.simulator.coverage_report 600 --keep          add to what earlier runs took
python -m tests.simulator.coverage_report 0 --keep --package member     only print, and only this

coverage.py says what a branch is. It counts neither the call of a function nor an `except`, so those that
never ran are listed too, without a part in the shares. `unreachable.py` has what cannot run here.
"""

from __future__ import annotations

import argparse
import ast
import hashlib
import json
import multiprocessing
import os
import random
import sys
import tempfile
import time
import traceback
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from importlib import machinery
from pathlib import Path
from queue import SimpleQueue

from coverage import Coverage

from tests.simulator.unreachable import DECIDE_NOTHING, UNREACHABLE, Unreachable
from tests.support.tracing import Arc, Arcs, Tracer

TESTS = Path(__file__).resolve().parents[1]


SOURCE = TESTS.parent / "src" / "pyetcd"
DATA = TESTS.parent / "build" / "simulate-coverage.json"
MEMORY = Path("/dev/shm")
PACKAGES = ("raft", "member", "store/mvcc", "store/lease", "store/auth")
RUN_SECONDS = 60.0

Function = ast.FunctionDef | ast.AsyncFunctionDef


def main(arguments: list[str]) -> int:
    """Exit code: 1 if a seed failed or the table is wrong."""
    options = _parser().parse_args(arguments)
    _prefer_sources()
    digests = _digests(SOURCE)  # before the runs, during which someone may edit
    arcs = load(options.data, digests) if options.keep else {}
    failed = 0
    if options.seeds or options.seconds:
        seeds = _named(options.seeds) if options.seeds else _fresh(options.seconds)
        try:
            failed = _simulate(seeds, options.run_seconds, options.workers, arcs)
        finally:
            save(options.data, digests, arcs)
    modules = analyse(SOURCE, arcs)
    complaints = excuse(modules, UNREACHABLE)
    complaints += [f"{name} is no module" for name in DECIDE_NOTHING if name not in modules]
    print("\n".join(report(modules, options.package or PACKAGES, DECIDE_NOTHING)))
    for complaint in complaints:
        print(f"unreachable.py: {complaint}")
    return 1 if failed or complaints else 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="make simulate-coverage", description="List untaken branches.")
    parser.add_argument("seconds", nargs="?", type=float, default=60.0, help="how long to go on")
    parser.add_argument("--seeds", help="run these: 1-40")
    parser.add_argument("--run-seconds", type=float, default=RUN_SECONDS, help="virtual time of each run")
    parser.add_argument("--workers", type=int, default=os.cpu_count())
    parser.add_argument("--keep", action="store_true", help="add to the earlier data of unchanged modules")
    parser.add_argument("--data", type=Path, default=DATA, help="where the data is kept")
    parser.add_argument("--package", action="append", choices=PACKAGES, help="report only on this one")
    return parser


# Running


def _prefer_sources() -> None:
    """From now on, import a module's source even if it is compiled: compiled code cannot be traced."""
    sources = machinery.SourceFileLoader, machinery.SOURCE_SUFFIXES
    extensions = machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES
    sys.path_hooks.insert(0, machinery.FileFinder.path_hook(sources, extensions))
    sys.path_importer_cache.clear()


def _named(text: str) -> Iterator[int]:
    first, _, last = text.partition("-")
    yield from range(int(first), int(last or first) + 1)


def _fresh(seconds: float) -> Iterator[int]:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        yield random.SystemRandom().randrange(1 << 32)


def _simulate(seeds: Iterator[int], seconds: float, workers: int, arcs: Arcs) -> int:
    """Run each seed in a process of its own and add to `arcs`. Return how many failed."""
    tracer = Tracer(SOURCE, PACKAGES)
    from tests.simulator.runs import with_faults  # noqa: F401
    from tests.simulator.world.patches import install, prepare

    install()
    prepare()
    _add(arcs, tracer.stop())
    ended: SimpleQueue[tuple[str, Arcs] | BaseException] = SimpleQueue()
    runs = failed = under_way = 0
    with tempfile.TemporaryDirectory(prefix="simulated-", dir=MEMORY if MEMORY.is_dir() else None) as place:
        tempfile.tempdir = place
        with multiprocessing.get_context("fork").Pool(workers, maxtasksperchild=1) as pool:
            while True:
                while under_way < workers and (seed := next(seeds, None)) is not None:
                    pool.apply_async(_attempt, (seed, seconds), callback=ended.put, error_callback=ended.put)
                    under_way += 1
                if not under_way:
                    break
                outcome = ended.get()
                if isinstance(outcome, BaseException):
                    raise outcome
                failure, taken = outcome
                _add(arcs, taken)
                runs, failed, under_way = runs + 1, failed + bool(failure), under_way - 1
                if failure:
                    print(failure, flush=True)
    tempfile.tempdir = None
    print(f"{runs} runs, of which {failed} failed")
    return failed


def _attempt(seed: int, seconds: float) -> tuple[str, Arcs]:
    """Run one seed. Return its failure, if any, and its arcs."""
    from tests.clusters.history import Violation
    from tests.simulator.runs.kinds import run_of

    tracer, run, failure = Tracer(SOURCE, PACKAGES), None, ""
    try:
        run = run_of(seed, seconds)
        run.go()
    except Violation as violation:
        failure = f"seed {seed} fails: {violation}"
    except Exception:
        failure = f"seed {seed} fails: {traceback.format_exc()}"
    taken = tracer.stop()
    if run is not None:
        run.close()
    return failure, taken


def _add(arcs: Arcs, more: Arcs) -> None:
    for name, taken in more.items():
        arcs.setdefault(name, set()).update(taken)


# Keeping


def _names(source: Path) -> list[str]:
    files = (file for package in PACKAGES for file in sorted((source / package).rglob("*.py")))
    return [str(file.relative_to(source)) for file in files]


def _digests(source: Path) -> dict[str, str]:
    return {name: hashlib.sha256((source / name).read_bytes()).hexdigest() for name in _names(source)}


def save(file: Path, digests: dict[str, str], arcs: Arcs) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps({name: [digests.get(name), sorted(taken)] for name, taken in arcs.items()}))


def load(file: Path, digests: dict[str, str]) -> Arcs:
    """Return the saved arcs, without those of modules that have changed: their lines have moved."""
    arcs: Arcs = {}
    for name, (digest, taken) in (json.loads(file.read_text()) if file.exists() else {}).items():
        if digests.get(name) == digest:
            arcs[name] = {(start, end) for start, end in taken}
        else:
            print(f"{name} has changed, so its earlier data is dropped")
    return arcs


# Judging


@dataclass(slots=True)
class Module:
    """What the runs did in one module, and what the table excuses."""

    name: str
    lines: list[str]
    tree: ast.Module
    ran: set[int]
    never_ran: set[int]
    taken: set[Arc]
    untaken: set[Arc]
    excused: set[Arc] = field(default_factory=set)
    excused_lines: set[int] = field(default_factory=set)

    def text(self, line: int) -> str:
        return self.lines[line - 1].strip()


def analyse(source: Path, arcs: Arcs) -> dict[str, Module]:
    """Have coverage.py compare the arcs with those that are possible."""
    names = {(source / name).resolve(): name for name in _names(source)}
    coverage = Coverage(data_file=None, branch=True, config_file=False)
    coverage.get_data().add_arcs({str(file): arcs.get(name, set()) for file, name in names.items()})
    with tempfile.NamedTemporaryFile("r", suffix=".json") as out:
        coverage.json_report([str(file) for file in names], outfile=out.name)
        files = json.load(out)["files"]
    modules = {}
    for file, found in files.items():
        name, text = names[Path(file).resolve()], Path(file).read_text()
        lines = (set(found[key]) for key in ("executed_lines", "missing_lines"))
        branches = ({(a, b) for a, b in found[key]} for key in ("executed_branches", "missing_branches"))
        modules[name] = Module(name, text.split("\n"), ast.parse(text), *lines, *branches)
    return modules


def excuse(modules: dict[str, Module], table: Iterable[Unreachable]) -> list[str]:
    """Mark what the table names. Return a complaint for each entry that does not fit, or that ran."""
    complaints = []
    for entry in table:
        module = modules.get(entry.module)
        places = list(_places(module, entry)) if module else []
        lines = {line for dead, _ in places for line in dead}
        arcs = {arc for _, ways in places for arc in ways}
        title = " ".join(filter(None, (entry.module, entry.function, entry.text and f"`{entry.text}`")))
        if module is None or not places:
            complaints.append(f"{title} no longer fits the source")
            continue
        arcs |= {arc for arc in module.taken | module.untaken if lines.intersection(arc)}
        if ran := sorted(lines & module.ran) or sorted(start for start, _ in arcs & module.taken):
            complaints.append(f"{title} did run, at line {ran[0]}")
        else:
            module.excused |= arcs
            module.excused_lines |= lines
    return complaints


def _places(module: Module, entry: Unreachable) -> Iterator[tuple[set[int], set[Arc]]]:
    """For each place that the entry names, yield the lines and the branches that it calls unreachable."""
    scopes = [node for name, node in _definitions(module.tree) if name == entry.function]
    for scope in scopes if entry.function else [module.tree]:
        if not entry.text:  # definitions run at the import, so only the bodies of functions count
            functions = (node for node in ast.walk(scope) if isinstance(node, Function))
            yield {line for function in functions for line in _body(function)}, set()
            continue
        for block in _blocks(scope):
            for at, node in enumerate(block):
                if module.text(_line(node)) != entry.text:
                    continue
                if entry.never == "runs":
                    yield _span(block[at:] if isinstance(node, ast.stmt) else [node]), set()
                elif ways := {arc for arc in module.taken | module.untaken if arc[0] == _line(node)}:
                    body = _span(getattr(node, "body", []))
                    if entry.never == "true":
                        yield body, {arc for arc in ways if arc[1] in body}
                    else:
                        yield _span(getattr(node, "orelse", [])), {arc for arc in ways if arc[1] not in body}


def _definitions(scope: ast.AST, prefix: str = "") -> Iterator[tuple[str, ast.AST]]:
    for node in ast.iter_child_nodes(scope):
        if isinstance(node, Function | ast.ClassDef):
            yield prefix + node.name, node
            yield from _definitions(node, f"{prefix}{node.name}.")
        else:
            yield from _definitions(node, prefix)


def _blocks(scope: ast.AST) -> Iterator[list[ast.AST]]:
    for node in ast.walk(scope):
        for part in ("body", "orelse", "finalbody", "handlers", "cases"):
            if isinstance(block := getattr(node, part, None), list):
                yield block


def _line(node: ast.AST) -> int:
    return int(getattr(node, "pattern", node).lineno)


def _span(block: Sequence[ast.AST]) -> set[int]:
    if not block:
        return set()
    last = block[-1].body[-1] if isinstance(block[-1], ast.match_case) else block[-1]
    return set(range(_line(block[0]), last.end_lineno + 1))


def _body(function: Function) -> set[int]:
    return _span(function.body) - {function.lineno}


# Telling


def report(modules: dict[str, Module], packages: Sequence[str], decide_nothing: Sequence[str]) -> list[str]:
    """Return the lines that list what never ran, and then those of the shares."""
    listed, shares = [], [f"{'branches taken':<22}{'of all':>22}{'of the reachable':>22}"]
    for package in packages:
        own = [module for name, module in sorted(modules.items()) if name.startswith(f"{package}/")]
        for module in own:
            listed += [f"{module.name}:{line}: {what}" for line, what in sorted(set(_gaps(module)))]
        shares.append(_share(package, own))
        if package == "member":
            shares.append(_share("member that decides", [m for m in own if m.name not in decide_nothing]))
    return [*listed, "", *shares]


def _gaps(module: Module) -> Iterator[tuple[int, str]]:
    """Yield each untaken branch, and each function and handler that was never entered."""
    for start, end in module.untaken - module.excused:
        way = f"goes to {end}: {module.text(end)}" if end > 0 else "leaves the function"
        yield start, f"{module.text(start)}  NEVER {way if start in module.ran else 'runs'}"
    for node in ast.walk(module.tree):
        if isinstance(node, Function | ast.ExceptHandler):
            body = _span(node.body) - {node.lineno}
            if (body & module.never_ran) - module.excused_lines and not body & module.ran:
                yield node.lineno, f"{module.text(node.lineno)}  NEVER entered"


def _share(title: str, modules: Sequence[Module]) -> str:
    taken = sum(len(module.taken) for module in modules)
    every = taken + sum(len(module.untaken) for module in modules)
    reachable = every - sum(len(module.excused) for module in modules)
    # Rounded down, so that 89.96 does not pass for 90.
    cells = (f"{taken}/{of} {taken * 1000 // of / 10 if of else 100:5.1f} %" for of in (every, reachable))
    return f"{title:<22}" + "".join(f"{cell:>22}" for cell in cells)


if __name__ == "__main__":
    if os.environ.get("PYTHONHASHSEED") != "0":  # as `make simulate`, so that a seed gives the same run
        os.execve(sys.executable, sys.orig_argv, {**os.environ, "PYTHONHASHSEED": "0"})
    sys.exit(main(sys.argv[1:]))
