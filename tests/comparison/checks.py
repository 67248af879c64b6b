"""Asks a member what probes, monitoring and the tools for upgrades ask."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from http.client import HTTPConnection
from operator import attrgetter

import grpc

from pyetcd.proto.health_pb2 import HealthCheckResponse
from tests.clusters.members import Member
from tests.comparison.views import PATIENCE_SECONDS, View

ETCDCTL_SECONDS = 5.0


class Checks:
    def __init__(self, member: Member) -> None:
        self._member = member
        self._checks: dict[str, Callable[[], set[str]]] = {
            **{path: partial(self._health, path) for path in ("/health", "/health?serializable=true")},
            **{path: partial(self._probe, path) for path in ("/livez", "/readyz")},
            "gRPC health": self._grpc_health,
            "Status": self._status,
            "etcd_server_has_leader": self._has_leader,
            "endpoint health": self._linearizable_read,
        }

    def look(self) -> View:
        with ThreadPoolExecutor(len(self._checks)) as threads:
            return dict(zip(self._checks, threads.map(_outcome, self._checks.values()), strict=True))

    def _get(self, path: str) -> tuple[int, str]:
        with closing(HTTPConnection("127.0.0.1", self._member.port, timeout=PATIENCE_SECONDS)) as connection:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()

    def _health(self, path: str) -> set[str]:
        status, body = self._get(path)
        report = json.loads(body)
        return {f"{status} {report['health']} {report['reason'].partition(':')[0]}".strip()}

    def _probe(self, path: str) -> set[str]:
        status, body = self._get(path)
        return {" ".join([str(status), *sorted(re.findall(r"^\[-\](\w+)", body, re.MULTILINE))])}

    def _grpc_health(self) -> set[str]:
        with grpc.insecure_channel(f"127.0.0.1:{self._member.port}") as channel:
            response = channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=PATIENCE_SECONDS)
        return {HealthCheckResponse.ServingStatus.Name(HealthCheckResponse.FromString(response).status)}

    def _status(self) -> set[str]:
        first = self._member.client.status(PATIENCE_SECONDS)
        time.sleep(PATIENCE_SECONDS)
        last = self._member.client.status(PATIENCE_SECONDS)
        numbers = ("raftTerm", "raftIndex", "raftAppliedIndex", "header.revision")
        rising = [f"{name} rises" for name in numbers if attrgetter(name)(last) > attrgetter(name)(first)]
        return {"names a leader" if last.leader else "names no leader", *last.errors, *rising}

    def _has_leader(self) -> set[str]:
        return set(re.findall(r"^etcd_server_has_leader (.*)", self._get("/metrics")[1], re.MULTILINE))

    def _linearizable_read(self) -> set[str]:
        self._member.client.range(b"health", seconds=ETCDCTL_SECONDS)
        return {"passes"}


def _outcome(check: Callable[[], set[str]]) -> set[str]:
    try:
        return check()
    except OSError, grpc.RpcError:
        return {"fails"}
