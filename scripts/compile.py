"""Compile the hot modules with mypyc, into shared objects beside their sources, which `import` prefers.

    compile.py                 compile the product, unless that is up to date
    compile.py --simulator     the same for the simulator's core
    compile.py --remove        go back to the interpreter
    compile.py --remove-stale  the same, but only if a source has changed

A module stays interpreted if it is not hot, if tests replace it with a fake (the disk, the wire, whole
services), or if mypyc cannot compile it.

mypyc translates all modules to C each time. If ccache is installed, it supplies each object whose C and
headers this machine has compiled before. A new literal, attribute or function changes the headers, which all
files share.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import shutil
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout
from dataclasses import dataclass
from pathlib import Path
from typing import Any

ROOT = Path(__file__).parents[1]
SOURCE = ROOT / "src"

HOT = (
    "base/containers/*.py",
    "base/metrics/histogram.py",
    "base/runtime/call_ids.py",
    "client/codec.py",
    "member/applying/{alarms,apply,outcomes,position,quota,room,state}.py",
    "member/assembly/{building,reacting}.py",
    "member/bootstrap/amnesia.py",
    "member/client_requests/{callers,holder,lost_writes,outdated_writes,reads,rights,token_waits,writes}.py",
    "member/flow/{load,response_budget}.py",
    "member/health/stranding.py",
    "member/leadership/stalled_leader.py",
    "member/leasing/{leases,renewals,unapplied}.py",
    "member/limiting/{meters,prefixes,reserved,write_limits}.py",
    "member/peer/{context,counters,frames,headers,msgappv2,peer,picker,status,stream_in,stream_out,wire}.py",
    "member/replication/{ahead,consensus,contact,pacing,pause_guard,peers,proposal_queue,proposals}.py",
    "member/replication/{retention,thinning,window}.py",
    "member/telemetry/{flow_reasons,phases,request_samples,request_times}.py",
    "member/{member,requests,ticker,turn}.py",
    "proto/{deep,plain_put,splice,strict}.py",
    "raft/*.py",
    "server/api/admission.py",
    "server/api/gateway/{decode,json_tokens}.py",
    "server/api/interceptors/{leader_waits,request_rates}.py",
    "server/api/services/{keep_alive,kv,lease,watch}.py",
    "server/archive/{backlog,batches}.py",
    "server/port/{dispatch,local_calls}.py",
    "store/auth/{access,caller,entries,intervals,requests,simple_tokens,store}.py",
    "store/lease/*.py",
    "store/mvcc/*.py",
    "store/mvcc/watch/*.py",
    "store/storage/bolt/*.py",
    "store/storage/wal/{frames,log,places,scan}.py",
    "store/storage/{backend,overlay,schema,write_buffer}.py",
)
SIMULATED = (
    "world/{client,clock,disk,loop,network,surroundings,threads,wire}.py",
    "loads/{keys,leases}.py",
    "checks/availability.py",
)
# Calls between files, and into the interpreter, need no detour through a table. Debian's Python would add
# debugging information, which doubles the time to compile.
C_FLAGS = ("-fvisibility=hidden", "-fno-plt", "-g0")


@dataclass(frozen=True)
class Group:
    """Modules of one package that are compiled together, into one library that they share."""

    root: Path  # the folder from which the package is imported
    name: str
    patterns: tuple[str, ...]
    build: Path

    @property
    def package(self) -> Path:
        return self.root.joinpath(*self.name.split("."))

    @property
    def made_of(self) -> Path:
        """The record of each source's SHA-256."""
        return self.build / "made-of.json"

    def sources(self) -> list[Path]:
        """The modules that are compiled, in a fixed order."""
        names = [one for pattern in self.patterns for one in _each(pattern)]
        return [path for name in names for path in sorted(self.package.glob(name))]

    def digests(self) -> dict[str, str]:
        """Interpreted modules count too, because mypyc copies their constants and relies on their types."""
        return {
            str(path.relative_to(ROOT)): hashlib.sha256(path.read_bytes()).hexdigest()
            for path in [*self.sources(), *SOURCE.rglob("*.py"), Path(__file__)]
        }

    def is_compiled(self) -> bool:
        return self.made_of.exists()

    def stale(self) -> list[str]:
        """Sources that are not what was compiled. Empty also where nothing is compiled."""
        if not self.is_compiled():
            return []
        made_of, now = json.loads(self.made_of.read_text()), self.digests()
        return sorted(name for name in made_of.keys() | now.keys() if made_of.get(name) != now.get(name))

    def remove(self) -> None:
        self.made_of.unlink(missing_ok=True)
        for made in self.package.parent.rglob("*.so"):
            if ".abi3." not in made.name:
                made.unlink()


PRODUCT = Group(SOURCE, "pyetcd", HOT, ROOT / "build" / "compiled")
SIMULATOR = Group(ROOT, "tests.simulator", SIMULATED, ROOT / "build" / "simulator")
GROUPS = (PRODUCT, SIMULATOR)


def _each(pattern: str) -> list[str]:
    """`a/{b,c}.py` is two patterns."""
    if "{" not in pattern:
        return [pattern]
    before, rest = pattern.split("{")
    names, after = rest.split("}")
    return [f"{before}{name}{after}" for name in names.split(",")]


def build(group: Group) -> None:
    from mypyc.build import mypycify
    from setuptools import Distribution
    from setuptools.command.build_ext import build_ext

    class Build(build_ext):
        """Compiles the files of one extension side by side; setuptools would take one after the other."""

        def build_extensions(self) -> None:
            self.compiler.compiler_so[:0] = ccache
            super().build_extensions()

        def build_extension(self, ext: Any) -> None:
            flags = [*ext.extra_compile_args, *C_FLAGS]
            folder = group.build.joinpath(*group.name.split(".")[:-1])  # where mypyc puts the headers
            headers = [*ext.include_dirs, str(folder)]

            def compiled(source: str) -> str:
                (made,) = self.compiler.compile(
                    [source], self.build_temp, include_dirs=headers, extra_postargs=flags
                )
                return made

            largest_first = sorted(ext.sources, key=os.path.getsize, reverse=True)
            objects = dict(zip(largest_first, compilers.map(compiled, largest_first), strict=True))
            ext.extra_objects, ext.sources = [objects[source] for source in ext.sources], []
            super().build_extension(ext)

    ccache = ["ccache"] if shutil.which("ccache") else []
    # CCACHE_BASEDIR lets clones share objects. The compiler may be a script, whose time tells no version.
    os.environ.update(CCACHE_BASEDIR=str(ROOT), CCACHE_COMPILERCHECK="%compiler% --version")
    os.chdir(ROOT)
    above = str(group.root.relative_to(ROOT))
    paths = [str(path.relative_to(ROOT)) for path in group.sources()]
    advice = "" if ccache else "; install ccache to shorten later builds"
    print(f"compiling {len(paths)} modules of {group.name}: this may take minutes{advice}", flush=True)
    made_of = group.digests()
    # The simulator's other modules are not typed strictly.
    lenient = ["--follow-imports=silent"] if group is SIMULATOR else []
    try:
        with redirect_stdout(io.StringIO()) as messages:
            extensions = mypycify(
                ["--strict", *lenient, *paths],
                opt_level="3",
                debug_level="0",
                multi_file=True,
                group_name=group.name,
                target_dir=str(group.build),
            )
    except SystemExit:
        print(messages.getvalue(), end="", file=sys.stderr)
        raise
    group.remove()
    command = Build(Distribution({"ext_modules": extensions, "package_dir": {"": above}}))
    command.inplace = command.force = command.parallel = True
    command.build_temp = str(group.build / "objects")
    command.ensure_finalized()
    with ThreadPoolExecutor(os.process_cpu_count()) as compilers:
        command.run()
    group.made_of.write_text(json.dumps(made_of, indent=1))


def main(arguments: list[str]) -> None:
    if "--remove" in arguments:
        for group in GROUPS:
            group.remove()
    elif "--remove-stale" in arguments:
        for group in GROUPS:
            if group.stale():
                group.remove()
                print(f"sources have changed, so {group.name} runs interpreted for now", flush=True)
    else:
        group = SIMULATOR if "--simulator" in arguments else PRODUCT
        if not group.is_compiled() or group.stale():
            build(group)


if __name__ == "__main__":
    main(sys.argv[1:])
