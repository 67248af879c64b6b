"""`make compare`: can a program around a failing member tell that it is not etcd? See tests/README.md."""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path

from tests.clusters.programs import GO, OUR_ETCD, OURS
from tests.comparison.differences import GATES_OFF, ROWS
from tests.comparison.faults import FAULTS
from tests.comparison.scene import settled_view
from tests.comparison.verdict import Views, complaints
from tests.go_programs import REPOSITORY, build

LOGS = REPOSITORY / "build" / "comparison"


def clusters(etcd: Path) -> dict[str, tuple[str, dict[str, str]]]:
    """Return each cluster's program and flags. An older release gets only the gates that it knows."""
    usage = subprocess.run(
        [etcd, "--help"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    ).stdout
    gates = ",".join(gate for gate in GATES_OFF.split(",") if gate.partition("=")[0] in usage)
    return {"go": (GO, {}), "default": (OURS, {}), "gates-off": (OURS, {"feature_gates": gates})}


def play(etcd: Path, faults: list[str], jobs: int) -> tuple[Views, list[str]]:
    """Return the views of the scenes that have finished, and a complaint about each other scene."""
    os.environ["CLUSTERS_ETCD"] = str(etcd)
    shutil.rmtree(LOGS, ignore_errors=True)
    views, unfinished = {}, []
    threads = ThreadPoolExecutor(jobs)
    try:
        scenes = {
            (fault, cluster): threads.submit(settled_view, LOGS / f"{fault}.{cluster}", fault, program, flags)
            for fault, (cluster, (program, flags)) in product(faults, clusters(etcd).items())
        }
        for (fault, cluster), scene in scenes.items():
            print(f"{fault}, {cluster}: {scene.exception() or 'has settled'}", flush=True)
            if scene.exception():
                unfinished.append(f"{cluster}: not finished: {fault}")
            else:
                views[fault, cluster] = scene.result()
    finally:
        threads.shutdown(cancel_futures=True)
    return views, unfinished


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.comparison", description=__doc__)
    parser.add_argument("--bin", type=Path, default=OUR_ETCD.parent, help="the folder of the `etcd` to test")
    parser.add_argument(
        "--faults", nargs="+", choices=FAULTS, default=FAULTS, metavar="FAULT", help="%(choices)s"
    )
    parser.add_argument("--jobs", type=int, default=7, help="clusters at a time (default %(default)s)")
    options = parser.parse_args()
    if not (options.bin / "etcd").is_file():
        parser.error(f"{options.bin} has no `etcd`")
    if missing := [tool for tool in ("go", "ip", "nft", "nginx", "setpriv") if shutil.which(tool) is None]:
        parser.error(f"these programs are not on the PATH: {', '.join(missing)}")
    for program in ("etcd", "bystanders"):
        build(program)
    views, lines = play(options.bin.absolute() / "etcd", options.faults, options.jobs)
    lines += complaints(views, ROWS, FAULTS)
    print(*lines, f"{len(lines)} complaints; the logs and views are in {LOGS}", sep="\n")
    return 1 if lines else 0


if __name__ == "__main__":
    raise SystemExit(main())
