"""Drawn sequences of commands and faults keep the quorum and all writes, and end with a whole cluster.

Even seeds use Helm, and odd ones a plain apply. The nightly CI sets SEEDS=1-20.
"""

from __future__ import annotations

import os
import random
import time

import pytest

from tests.chart.helm import Object, Refused
from tests.chart.stage import BAD, Site
from tests.chart.witness import Witness, witnessed

FIRST, LAST = map(int, os.environ.get("SEEDS", "1-8").split("-"))
ROUNDS = 2
PAUSES_SECONDS = (0, 3, 8, 15)  # before the next command interrupts the work of the last


class Operator:
    """Prints each step. `history` has the values of each good revision."""

    def __init__(self, site: Site, seed: int) -> None:
        self.site = site
        self.chance = random.Random(seed)
        self.uses_helm = seed % 2 == 0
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
        self.site.release()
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
        if (
            self.history[-1][1]["replicas"] == 1
        ):  # its pods do not wait, so the guide says to change the value
            self.resize()
            return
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
            int(each["metadata"]["labels"]["version"])
            for each in self.site.api.get("secrets?labelSelector=owner=helm")["items"]
        ]
        self.history.append((max(revisions, default=0), values))

    def note(self, *words: object) -> None:
        print(time.strftime("%T"), *words)


@pytest.mark.parametrize("seed", range(FIRST, LAST + 1))
def test_a_drawn_sequence(site: Site, seed: int) -> None:
    Operator(site, seed).run()
