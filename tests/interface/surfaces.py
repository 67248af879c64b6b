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
from tempfile import TemporaryDirectory
from typing import Any
from unittest import mock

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


def route(url: str, port: str, path: str) -> Facts:
    with closing(HTTPConnection(url.removeprefix("http://"), timeout=60)) as connection:
        connection.request("GET", path)
        response = connection.getresponse()
        body = response.read()
    if response.status != 404:
        yield f"{port} paths", path
    if port == "client" and path in JSON_PATHS:
        yield from facts(f"fields of {path}", fields(json.loads(body)))


def served(directory: str) -> Facts:
    """Yield what a running member offers, with the metrics that have no series yet."""
    settings = {"autopilot": True, "metrics": "extensive", "enable_pprof": True, "log_level": "debug"}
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
    for call in add.call_args_list:
        family = call.args[1]
        labels = getattr(family, "labels", None) or getattr(family, "_labels", ())
        yield from facts(f"metric {family.name}", (family.kind, *(f"{{{label}}}" for label in labels)))


if __name__ == "__main__":
    with TemporaryDirectory() as directory:
        json.dump([*flags(), *rpcs(), *chart_values(), *served(directory)], sys.stdout)
