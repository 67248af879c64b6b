"""Runs three members under a light load, and fails unless their memory, descriptors and disk level off."""

from __future__ import annotations

import argparse
import http.client
import shutil
import sys
import tempfile
import time
from collections import Counter
from itertools import cycle, product
from pathlib import Path

import grpc

from tests.clusters.cluster import Cluster
from tests.clusters.members import Member
from tests.clusters.programs import OURS
from tests.soak import load
from tests.soak.usage import Usage, growing, usage_of

SAMPLES = 120
PAUSE_SECONDS = 0.6  # between two steps
FAILED_SHARE_MAX = 0.1  # of each kind of step; on a loaded machine, some time out


def soak(members: list[Member], seconds: float) -> list[str]:
    """Run the load, print the samples, and return what is wrong."""
    load.prepare(members[0])
    steps = cycle(product(members, load.STEPS))
    samples: dict[str, list[Usage]] = {member.name: [] for member in members}
    taken, failed = Counter[str](), Counter[str]()
    began = time.monotonic()
    for number in range(1, SAMPLES + 1):
        due = seconds * number / SAMPLES
        while time.monotonic() < began + due:
            member, step = next(steps)
            taken[step.__name__] += 1
            try:
                load.take(step, member)
            except (grpc.RpcError, OSError, http.client.HTTPException) as error:
                failed[step.__name__] += 1
                print(f"{step.__name__} failed at {member.name}:", *str(error).split())
            time.sleep(PAUSE_SECONDS)
        for member in members:
            if not member.running:
                return [f"{member.name} has exited:\n{member.log_end()}"]
            samples[member.name].append(usage_of(member))
            print(f"{due:6.0f} s", member.name, samples[member.name][-1], flush=True)
    print(f"{failed.total()} of {taken.total()} steps failed")
    wrong = [f"{name}: {growth}" for name in samples for growth in growing(samples[name])]
    wrong += [f"{name} failed too often" for name in failed if failed[name] > FAILED_SHARE_MAX * taken[name]]
    wrong += [f"{each.name} had an internal error" for each in members if each.output.has("internal error")]
    return wrong


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.soak", description=__doc__)
    parser.add_argument("seconds", type=float, help="the log on disk needs about half an hour to level off")
    seconds = parser.parse_args().seconds
    directory = Path(tempfile.mkdtemp(prefix="pyetcd-soak-"))
    with Cluster(directory, [OURS] * 3, **load.FLAGS) as cluster:
        wrong = soak(cluster.members, seconds)
    if wrong:
        print("FAILED", *wrong, f"the members' logs are in {directory}", sep="\n")
        return 1
    shutil.rmtree(directory)
    print("memory, descriptors and disk have levelled off")
    return 0


if __name__ == "__main__":
    sys.exit(main())
