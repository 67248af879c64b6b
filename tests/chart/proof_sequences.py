"""Drawn sequences of commands and faults keep the quorum and all writes, and end with a whole cluster.

Even seeds use Helm, and odd ones a plain apply. SEEDS=21-40 draws others.
"""

from __future__ import annotations

import os
import random
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from tests.chart.helm import Object, Refused
from tests.chart.stage import BAD, Site
from tests.chart.witness import Witness, witnessed
from tests.clusters.kube_apiserver import ApiServer

FIRST, LAST = map(int, os.environ.get("SEEDS", "1-20").split("-"))
SIDE_BY_SIDE = 4  # they mostly wait
ROUNDS = 2
PAUSES_SECONDS = (0, 3, 8, 15)  # before the next command interrupts the work of the last


class Operator:
    """Notes each step in the file `diary`. `history` has the values of each good revision."""

    def __init__(self, site: Site, seed: int, diary: Path) -> None:
        self.site = site
        self.chance = random.Random(seed)
        self.uses_helm = seed % 2 == 0
        self.diary = diary
        self.values: Object = {"replicas": self.chance.choice((3, 3, 5))}
        self.history: list[tuple[int, Object]] = []

    def run(self) -> None:
        self.apply(self.values)
        self.site.settle(self.values["replicas"])
        with witnessed(self.site) as witness:
            for _ in range(ROUNDS):
                self.play_round(witness)

    def play_round(self, witness: Witness) -> None:
        self.witness = witness
        witness.is_small = self.values["replicas"] < 3
        if not witness.is_small:
            fault = self.chance.choice((self.site.crash, self.site.lose_volume))
            self.note(fault.__name__, pod := self.draw_pod())
            fault(pod)
        commands = (
            self.resize,
            self.resize,
            self.change,
            self.fail,
            self.roll_back,
            self.restart,
            self.scale,
            self.delete_pods,
        )
        for command in self.chance.sample(commands, self.chance.choice((2, 3))):
            self.note(command.__name__)
            command()
            time.sleep(self.chance.choice(PAUSES_SECONDS))
        witness.await_write()
        self.note("all pods may run")
        self.site.kubelet.held.clear()
        self.site.settle(self.values["replicas"])

    def resize(self) -> None:
        self.apply(self.want(self.resized()))

    def change(self) -> None:
        self.apply(self.want(self.values | {"podAnnotations": {"change": str(self.chance.random())}}))

    def fail(self) -> None:
        """Try a bad setting, perhaps with more members, and take it back."""
        values = self.values | BAD | {"replicas": self.chance.choice((self.values["replicas"], 5))}
        if self.uses_helm:
            with pytest.raises(Refused, match=r"rolled back|rolling back"):
                self.site.apply(values, "store", "--atomic", "--timeout=10s", "--force-conflicts")
        else:
            self.site.apply_plainly(values)
            time.sleep(10)
        if not self.uses_helm or self.values != self.history[-1][1]:
            self.apply(self.values)

    def roll_back(self) -> None:
        revision, values = self.chance.choice(self.history[:-1] or self.history)
        self.want(values)
        if self.uses_helm:
            self.site.helm("rollback", "store", str(revision), "--force-conflicts")
            self.history.append((revision, values))
        else:
            self.apply(values)

    def restart(self) -> None:
        self.site.kubectl("rollout", "restart", "statefulset/store")

    def scale(self) -> None:
        self.site.kubectl("scale", "statefulset/store", f"--replicas={self.want(self.resized())['replicas']}")

    def delete_pods(self) -> None:
        self.note(*(pods := (self.draw_pod(), self.draw_pod())))
        self.site.kubectl("delete", "pod", *pods, "--wait=false", "--ignore-not-found")

    def resized(self) -> Object:
        sizes = [each for each in (1, 2, 3, 3, 4, 5) if each != self.values["replicas"]]
        return self.values | {"replicas": self.chance.choice(sizes)}

    def draw_pod(self) -> str:
        return f"store-{self.chance.randrange(self.values['replicas'])}"

    def want(self, values: Object) -> Object:
        self.note(values)
        self.values = values
        self.witness.is_small |= values["replicas"] < 3
        return values

    def apply(self, values: Object) -> None:
        if self.uses_helm:
            self.site.apply(values, "store", "--force-conflicts")  # with `kubectl scale`
        else:
            self.site.apply_plainly(values)
        revisions = [
            int(each["metadata"]["labels"]["version"]) for each in self.site.api.get("secrets")["items"]
        ]
        self.history.append((max(revisions, default=0), values))

    def note(self, *words: object) -> None:
        with self.diary.open("a") as file:
            print(time.strftime("%T"), *words, file=file)


@pytest.fixture(scope="module")
def runs(
    plane: tuple[ApiServer, Path], tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest
) -> Iterator[dict[int, Future[None]]]:
    def run(seed: int, directory: Path) -> None:
        site = Site(*plane, directory)
        with closing(site.kubelet):
            Operator(site, seed, directory / "diary").run()

    seeds = [each.callspec.params["seed"] for each in request.session.items if each.path == request.path]
    with ThreadPoolExecutor(SIDE_BY_SIDE) as threads:
        yield {seed: threads.submit(run, seed, tmp_path_factory.mktemp(f"seed-{seed}-")) for seed in seeds}
        threads.shutdown(cancel_futures=True)


@pytest.mark.timeout(0)  # it also waits for its turn, and each of its steps has a limit
@pytest.mark.parametrize("seed", range(FIRST, LAST + 1))
def test_a_drawn_sequence(runs: dict[int, Future[None]], seed: int) -> None:
    runs[seed].result()
