"""Builds a suite's test programs from its published module, outside the source tree, and lists its tests."""

from __future__ import annotations

import fcntl
import json
import re
import shutil
import subprocess
from pathlib import Path

from tests import go_programs
from tests.suites.catalog import CACHE, ETCD, Case, Suite
from tests.suites.changes import CHANGES, Outdated

PINS = Path(__file__).parent / "go"
# One test of e2e starts a member with this file of etcd's root module. Our go.sum has that hash too.
SAMPLE = "etcd.conf.yml.sample"
SAMPLE_MODULE = "go.etcd.io/etcd/v3@v3.7.3"
LAST_RELEASE = "etcd36"  # the tests upgrade from it, downgrade to it, and mix it into clusters


def build(suite: Suite) -> None:
    """Build the programs, unless they were built with the same pins and changes."""
    pins = {name: (PINS / suite.name / name).read_text() for name in ("go.mod", "go.sum")}
    recipe, stamp = repr((suite, pins, CHANGES[suite])), suite.folder / "recipe"
    if suite == ETCD:
        go_programs.build(LAST_RELEASE)
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{suite.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if stamp.exists() and stamp.read_text() == recipe:
            return
        print(f"building the tests of {suite.module} in {suite.folder}: this takes minutes", flush=True)
        shutil.rmtree(suite.folder, ignore_errors=True)
        suite.folder.mkdir()
        for name, text in pins.items():
            (suite.folder / name).write_text(text)
        _prepare_source(suite)
        packages = [f"{suite.module}/{package}" for package in suite.packages]
        _go(suite, "test", "-c", "-vet=off", "-ldflags=-w", "-tags", suite.tags, "-o", "bin/", *packages)
        stamp.write_text(recipe)


def cases_of(suite: Suite) -> list[Case]:
    """List all cases of a suite that is built."""
    cases = []
    for package in suite.packages:
        command = [suite.program(package), "-test.list", "^Test"]
        listing = subprocess.check_output(command, cwd=suite.source / package, text=True)
        for function in re.findall(r"(?m)^Test\w+$", listing):
            tests = _scenarios(function) if package == "robustness" else [function]
            cases += [Case(suite, package, test) for test in tests]
    return cases


def _scenarios(function: str) -> list[str]:
    """Read the subtests of a function of `robustness` from its source, because Go lists no subtests."""
    source = (ETCD.source / "robustness/scenarios/scenarios.go").read_text()
    traffic = re.findall(r'Name: +"(\w*Traffic\w*)"', source)
    names = {
        "TestRobustnessExploratory": [f"{each}/ClusterOfSize{size}" for each in traffic for size in (1, 3)],
        "TestRobustnessRegression": re.findall(r'"(Issue\d+)"', source),
    }.get(function)
    if not names:
        raise Outdated(f"no scenario of {function} was found")
    return [f"{function}/{name}" for name in names]


def _prepare_source(suite: Suite) -> None:
    shutil.copytree(_download(suite, suite.module), suite.source)
    subprocess.run(["chmod", "-R", "u+w", suite.source], check=True)  # Go's cache is read-only
    for change in CHANGES[suite]:
        change.apply(suite.source)
    if suite == ETCD:
        shutil.copyfile(_download(suite, SAMPLE_MODULE) / SAMPLE, suite.folder / SAMPLE)
    _go(suite, "mod", "edit", "-replace", f"{suite.module}=./{suite.source.name}")


def _download(suite: Suite, module: str) -> Path:
    """Return a module's folder in Go's cache. Go compares its hash with our go.sum."""
    return Path(json.loads(_go(suite, "mod", "download", "-json", module))["Dir"])


def _go(suite: Suite, *words: str) -> str:
    go = go_programs.GO_OF_ETCD if suite.name == "etcd" else ["go"]
    run = subprocess.run([*go, *words], cwd=suite.folder, capture_output=True, text=True)
    if run.returncode:
        raise go_programs.CannotBuild(f"go {' '.join(words)} has failed:\n{run.stdout}{run.stderr}")
    return run.stdout
