"""Fuzzes the parsers that are written in Python, with atheris: `python -m tests.fuzz SECONDS [TARGET …]`.

Each target runs for SECONDS in a process of its own, on an interpreted copy of the code, because atheris
follows bytecode. Its corpus and its output stay in `build/fuzz`. A failing input is written to `found`.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.fuzz.target import FOUND, traced, within_bounds

TESTS = Path(__file__).resolve().parents[1]


KEPT = TESTS.parent / "build" / "fuzz"
HANGS_SECONDS = 20
MEMORY_MB = 1024  # of the process, with what libraries allocate outside Python's heap


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seconds", type=int)
    parser.add_argument("targets", nargs="*")
    parser.add_argument("--here", action="store_true", help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if arguments.here:
        _fuzz_here(arguments.targets[0], arguments.seconds)
    from tests.fuzz.targets import TARGETS

    if unknown := set(arguments.targets) - set(TARGETS):
        parser.error(f"no target {', '.join(sorted(unknown))}; there are {', '.join(TARGETS)}")
    KEPT.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="fuzz-") as copy:
        compiled = shutil.ignore_patterns("__pycache__", "*.cpython-*.so")
        shutil.copytree(TESTS.parent / "src" / "pyetcd", Path(copy, "pyetcd"), ignore=compiled)
        passed = [_passes(name, arguments.seconds, copy) for name in arguments.targets or TARGETS]
    return 0 if all(passed) else 1


def _passes(name: str, seconds: int, copy: str) -> bool:
    output = KEPT / f"{name}.log"
    with output.open("w") as file:
        command = [sys.executable, "-m", "tests.fuzz", "--here", str(seconds), name]
        environment = {**os.environ, "PYTHONPATH": copy, "TMPDIR": copy}
        code = subprocess.run(command, stdout=file, stderr=file, env=environment, check=False).returncode
    lines = output.read_text(errors="replace").splitlines()
    if code:
        print(*lines[-40:], f"{name}: failed; the whole output is in {output}", sep="\n", flush=True)
    else:
        print(f"{name}: {lines[-1]}", flush=True)
    return not code


def _fuzz_here(name: str, seconds: int) -> None:
    """Hand this process over to libFuzzer, which ends it."""
    import atheris

    with atheris.instrument_imports(include=["pyetcd", "tests.fuzz"], enable_loader_override=False):
        from tests.fuzz.targets import TARGETS

    from pyetcd.base import logs

    logs.set_level("fatal")
    target = TARGETS[name]()
    corpus, seeds, words = KEPT / name, Path(tempfile.mkdtemp()), KEPT / f"{name}.words"
    for folder in (corpus, FOUND / name):
        folder.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(target.seeds):
        (seeds / str(number)).write_bytes(seed)
    words.write_text(
        "".join('"' + "".join(f"\\x{byte:02x}" for byte in word) + '"\n' for word in target.words)
    )
    options = [
        f"-max_total_time={seconds}" if seconds else "-runs=0",
        f"-max_len={target.input_bytes_max}",
        f"-timeout={HANGS_SECONDS}",
        f"-rss_limit_mb={MEMORY_MB}",
        f"-artifact_prefix={FOUND / name}/",
        *([f"-dict={words}"] if target.words else []),
    ]
    folders = map(str, (corpus, seeds, FOUND / name))
    atheris.Setup([sys.argv[0], *options, *folders], lambda data: within_bounds(target, data))
    with traced():
        atheris.Fuzz()


sys.exit(main())
