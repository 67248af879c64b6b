"""An API server of Kubernetes 1.38 for custom resources (`apiserver38`), and clients that use its cache."""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Callable, Sequence
from pathlib import Path

from tests.clusters.cluster import until
from tests.clusters.kube_apiserver import ApiServer, Informer
from tests.go_programs import go_program

GROUP = "pyetcd.test"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
SECONDS = 120.0


class Failed(Exception):
    """The API server has answered with an error."""


class CurrentApiServer(ApiServer):
    """Each kind has a cache of its own, with its own watch."""

    def _command(self, directory: Path) -> list[str | Path]:
        return [go_program("apiserver38")]

    def define(self, kinds: Sequence[str]) -> None:
        """Add these kinds, and wait until their caches are filled."""
        schema = {"openAPIV3Schema": {"type": "object"}}
        versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
        connection = self.connect()
        for kind in kinds:
            names = {"plural": kind, "kind": kind.title()}
            spec = {"group": GROUP, "scope": "Cluster", "names": names, "versions": versions}
            status, text = connection.ask(
                "POST", DEFINITIONS, {"metadata": {"name": f"{kind}.{GROUP}"}, "spec": spec}
            )
            assert status == 201, text
        until(lambda: all(connection.ask("GET", path_of(kind))[0] == 200 for kind in kinds), "kinds", SECONDS)

    def count(self, metric: str, *labels: str) -> int:
        """Sum the series of a counter that have these labels, each as `name="value"`."""
        series = re.findall(rf"(?m)^{metric}{{(.*)}} (\S+)$", self.connect().ask("GET", "/metrics")[1])
        return sum(int(float(value)) for has, value in series if all(each in has for each in labels))


def path_of(kind: str) -> str:
    return f"/apis/{GROUP}/v1/{kind}"


class Objects:
    """Requests about one kind, over one connection. Each raises Failed, or returns the answer's JSON."""

    def __init__(self, server: ApiServer, kind: str) -> None:
        self._connection = server.connect()
        self._kind = kind

    def create(self, name: str) -> dict[str, str]:
        thing = {"apiVersion": f"{GROUP}/v1", "kind": self._kind.title(), "metadata": {"name": name}}
        return json.loads(self._ask("POST", "", thing))["metadata"]

    def get(self, name: str) -> dict[str, str]:
        return json.loads(self._ask("GET", f"/{name}"))["metadata"]

    def names(self, query: str = "") -> set[str]:
        return {each["metadata"]["name"] for each in json.loads(self._ask("GET", query))["items"]}

    def _ask(self, method: str, rest: str, body: object = None) -> str:
        status, text = self._connection.ask(method, path_of(self._kind) + rest, body)
        assert status != 404, f"a stale read: {text}"
        if status >= 300:
            raise Failed(f"{method} {self._kind}{rest}: {status} {text}")
        return text


class Controller:
    """Works on one kind in rounds: it creates an object, gets it, and lists from the cache and past it.

    `failures` has the text of each failed request, with the `phase` in which it began.
    """

    def __init__(self, server: ApiServer, kind: str, old_revision: int) -> None:
        """The cache must have been filled after `old_revision`, so that etcd has to stream that list."""
        self.rounds = 0
        self.phase = ""
        self.failures: list[tuple[str, str]] = []
        self.created: set[str] = set()
        self.informer = Informer(server, path_of(kind))
        self._objects = Objects(server, kind)
        self._old_list = f"?resourceVersionMatch=Exact&resourceVersion={old_revision}"

    def run(self, ending: threading.Event) -> None:
        while not ending.wait(0.05):
            name = f"n{self.rounds}"
            if self._try(self._objects.create, name) is not None:
                self.created.add(name)
                self._try(self._objects.get, name)
            listed = self._try(self._objects.names, "")
            assert listed is None or self.created <= listed, "a stale list"
            self._try(self._objects.names, self._old_list)
            self.rounds += 1

    def _try[T](self, request: Callable[[str], T], argument: str) -> T | None:
        phase = self.phase
        try:
            return request(argument)
        except Failed as error:
            self.failures.append((phase, str(error)))
            return None
