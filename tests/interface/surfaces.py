"""Prints, as JSON, the flags, RPCs, routes, metrics and chart values that the product has.

It is a program, because the member that it embeds changes the log settings of the whole process.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable, Iterator
from contextlib import closing
from http.client import HTTPConnection
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest import mock
from urllib.request import urlopen

import pytest_pyetcd
from pyetcd import embed
from pyetcd.base import metrics
from pyetcd.cli.command import Command
from pyetcd.cli.etcd import proxies
from pyetcd.cli.etcdctl import tree as etcdctl_tree
from pyetcd.cli.etcdutl import tree as etcdutl_tree
from pyetcd.config.features import FEATURES
from pyetcd.config.flag_table import FLAGS
from pyetcd.config.server_config import ServerConfig
from pyetcd.proto.retries import LINEARIZABLE
from pyetcd.server.api.routes import PATHS, TABLE, Port
from pyetcd.server.port.tls.expiry import Expiry
from tests.chart.helm import CHART
from tests.server.proxy.running import proxy
from tests.support.ports import free_port
from tests.support.waiting import until

Facts = Iterator[tuple[str, str]]
JSON_PATHS = ("/health", "/health?verbose", "/version", "/pyetcd/autopilot/actions")
PROFILES = ("goroutine", "heap", "profile?seconds=1")


def facts(scope: str, items: Iterable[str]) -> Facts:
    return ((scope, item) for item in items)


def fields(value: object, path: str = "") -> Iterator[str]:
    """Yield the path of each field in nested JSON objects, such as `.archive.state`."""
    for key, each in value.items() if isinstance(value, dict) else ():
        yield f"{path}.{key}"
        yield from fields(each, f"{path}.{key}")


def flags() -> Facts:
    yield from facts("command etcd", (f"--{flag.name}" for flag in FLAGS))
    yield from facts("feature gates", FEATURES)
    for tree in (proxies, etcdctl_tree, etcdutl_tree):
        yield from command_flags(tree.root())


def command_flags(command: Command) -> Facts:
    for flag in (*command.flags, *command.persistent):
        yield f"command {command.path}", f"--{flag.name}"
        if flag.shorthand:
            yield f"command {command.path}", f"-{flag.shorthand}={flag.name}"
    for each in command.commands:
        yield from command_flags(each)


def rpcs() -> Facts:
    """Yield the services and their messages, which the JSON gateway shares."""
    yield "health services", LINEARIZABLE
    for name in ("auth", "election", "health", "kv", "lock", "rpc"):
        file = import_module(f"pyetcd.proto.{name}_pb2").DESCRIPTOR
        for service in file.services_by_name.values():
            yield from facts(f"service {service.full_name}", service.methods_by_name)
        for message in file.message_types_by_name.values():
            yield from facts(
                f"message {message.full_name}", (f"{each.name}={each.number}" for each in message.fields)
            )


def chart_values() -> Facts:
    schema = json.loads((CHART / "values.schema.json").read_text())
    del schema["properties"]["archive"]["properties"]["s3"]  # the chart refuses it
    return facts("chart values", fields(properties(schema)))


def properties(schema: dict[str, Any] | bool) -> dict[str, object]:
    if isinstance(schema, bool):
        return {}
    return {name: properties(each) for name, each in schema.get("properties", {}).items()}


def get(address: str, path: str) -> tuple[int, bytes]:
    with closing(HTTPConnection(address.removeprefix("http://"), timeout=60)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read()


def route(url: str, port: str, path: str) -> Facts:
    status, body = get(url, path)
    if status != 404:
        yield f"{port} paths", path
    if port == "client" and path in JSON_PATHS:
        yield from facts(f"fields of {path}", fields(json.loads(body)))


def proxy_paths(endpoint: str, directory: str) -> Facts:
    with proxy("grpc-proxy", Path(directory), f"--endpoints={endpoint}") as running:
        for path in ("/proxy/health", "/proxy/metrics"):
            yield from route(running.address, "proxy", path)


def queries(member: embed.Member) -> Iterator[str]:
    """Yield each query that changes a probe's answer. The member ends with an alarm and without a quorum."""

    def differs(path: str, query: str) -> bool:
        return get(member.endpoint, path) != get(member.endpoint, path + query)

    if differs("/readyz", "?verbose"):
        yield "/readyz?verbose"
    if differs("/readyz?verbose", "&exclude=non_learner"):
        yield "/readyz?exclude="
    post(member.endpoint, "maintenance/alarm", {"action": "ACTIVATE", "alarm": "NOSPACE"})
    if differs("/health", "?exclude=NOSPACE"):
        yield "/health?exclude="
    post(member.endpoint, "cluster/member/add", {"peerURLs": [f"http://127.0.0.1:{free_port()}"]})
    until(lambda: b"\netcd_server_has_leader 0" in get(member.endpoint, "/metrics")[1], "it steps down")
    if differs("/health?exclude=NOSPACE", "&serializable=true"):
        yield "/health?serializable=true"


def post(address: str, path: str, request: dict[str, object]) -> None:
    urlopen(f"http://{address}/v3/{path}", json.dumps(request).encode(), timeout=60).close()


def pytest_settings() -> Facts:
    pytest_pyetcd.pytest_addoption(parser := mock.Mock())
    return facts("settings of pytest", (call.args[0] for call in parser.addini.call_args_list))


def served(directory: str) -> Facts:
    """Yield what a running member offers, with the metrics that have no series yet."""
    settings = {"autopilot": True, "metrics": "extensive", "enable_pprof": True, "log_level": "debug"}
    settings |= {"heartbeat_interval": 10, "election_timeout": 100}
    paths = [("peer" if each.ports is Port.PEER else "client", each.path) for each in PATHS]
    paths += [("client", f"/v3/{path}") for rpc in TABLE for path in rpc.json_paths]
    paths += [("client", f"/debug/pprof/{name}") for name in PROFILES]
    with (
        mock.patch.object(metrics.Registry, "add", autospec=True, side_effect=metrics.Registry.add) as add,
        embed.Member(f"{directory}/data", archive=f"{directory}/archive", **settings) as member,
    ):
        for port, path in paths:
            yield from route(member.peer_url if port == "peer" else member.endpoint, port, path)
        Expiry(ServerConfig(), {}, {}, float).export(metrics.Registry())  # as a member with TLS does
        yield from proxy_paths(member.endpoint, directory)
        yield from facts("queries of probes", queries(member))
    for call in add.call_args_list:
        family = call.args[1]
        labels = getattr(family, "labels", None) or getattr(family, "_labels", ())
        yield from facts(f"metric {family.name}", (family.kind, *(f"{{{label}}}" for label in labels)))


if __name__ == "__main__":
    with TemporaryDirectory() as directory:
        json.dump([*flags(), *rpcs(), *chart_values(), *pytest_settings(), *served(directory)], sys.stdout)
