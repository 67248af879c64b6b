"""Builds the files of a release in dist/, tries each, and then writes their checksums."""

import argparse
import hashlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from release import bill, chart, deb, elf, stages, tarball, trials, wheels
from release.project import DIST, ROOT, VERSION

PARTS = ("tarball", "deb", "wheels", "chart")
SUMS = DIST / "SHA256SUMS"

Trials = dict[Path, Callable[[Path], None]]


def build(parts: set[str], pythons: list[str]) -> None:
    elf.check_patchelf(for_wheels="wheels" in parts)
    DIST.mkdir(exist_ok=True)
    if versions := {
        *(pythons if "wheels" in parts else []),
        *([stages.BUNDLED] if "tarball" in parts else []),
    }:
        stages.compile_all(sorted(versions))
    print("packing", flush=True)
    if "tarball" in parts:
        tarball.build()
        bill.build()
    if "deb" in parts:
        deb.build()
    if "wheels" in parts:
        wheels.build(pythons)
    if "chart" in parts:
        chart.build()


def trials_of(parts: set[str], pythons: list[str]) -> Trials:
    by_part: dict[str, Trials] = {
        "tarball": {tarball.TARBALL: trials.try_tarball, bill.BILL: trials.try_bill},
        "deb": {deb.PACKAGE: trials.try_deb},
        "wheels": {wheels.path_of(each): partial(trials.try_wheel, each) for each in (None, *pythons)},
        "chart": {chart.CHART: trials.try_chart},
    }
    return {path: trial for part in PARTS if part in parts for path, trial in by_part[part].items()}


def try_out(files: Trials) -> None:
    for path, trial in files.items():
        if not path.exists():
            sys.exit(f"{path.relative_to(ROOT)} has not been built.")
        print(f"{path.relative_to(ROOT)} ({path.stat().st_size / 1e6:.1f} MB)", flush=True)
        with tempfile.TemporaryDirectory(prefix=f"pyetcd-{VERSION}-") as place:
            trial(Path(place))
    with SUMS.open("a") as sums:
        sums.writelines(f"{hashlib.sha256(each.read_bytes()).hexdigest()}  {each.name}\n" for each in files)


def forget_checksums(files: Trials) -> None:
    """Those of this version's other files stay, so that `make image` does not undo `make release`."""
    others = {each.name for each in trials_of(set(PARTS), stages.PYTHONS) if each not in files}
    lines = SUMS.read_text().splitlines(keepends=True) if SUMS.exists() else []
    SUMS.unlink(missing_ok=True)
    if kept := [line for line in lines if line.split()[-1] in others]:
        SUMS.write_text("".join(kept))


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/release/run", description=__doc__)
    parser.add_argument("parts", nargs="*", choices=PARTS, help="all by default")
    parser.add_argument(
        "--pythons", nargs="*", choices=stages.PYTHONS, help="of the compiled wheels; all by default"
    )
    parser.add_argument("--only", choices=("build", "try"), help="do one half of the work")
    options = parser.parse_args()
    parts, pythons = set(options.parts or PARTS), options.pythons or stages.PYTHONS
    if parts & {"deb", "chart"}:
        parts.add("tarball")
    if "deb" in parts and not shutil.which("dpkg-deb"):
        sys.exit("The Debian package needs dpkg-deb: please install dpkg.")
    files = trials_of(parts, pythons)
    forget_checksums(files)
    try:
        if options.only != "try":
            build(parts, pythons)
        if options.only != "build":
            try_out(files)
    except subprocess.CalledProcessError as error:
        sys.exit(f"{error.output or ''}failed: {' '.join(map(str, error.cmd))}")


main()
