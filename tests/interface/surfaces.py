"""Prints, as JSON, the flags, RPCs, routes, metrics and chart values of the checkout that its argument names.

It starts one member, and tries the `[port, path]` pairs on its standard input.
"""

from __future__ import annotations

import inspect
import json
import sys
from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from http.client import HTTPConnection
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest import mock

import yaml

import pyetcd
from pyetcd import embed, metrics
from pyetcd.cli.command import Command
from pyetcd.config.flag_table import FLAGS

Facts = Iterator[tuple[str, str]]
VARYING = {"actions", "clients", "findings"}  # what these fields hold depends on the machine and its load
# The page's actions whose results are compared, and a value for each of their required arguments
ACTIONS = "about accounts count_keys deleted_keys findings get history lease leases list_keys locks moments"
ACTIONS += " export overview plan_undo reports rights search space who_may"
ARGUMENTS = {"key": "/a/b", "prefix": "/", "separator": "/", "start": "", "text": "a"}
ARGUMENTS |= {"before": 0, "limit": 9, "revision": 2, "format": "json"}


def facts(scope: str, items: Iterable[str]) -> Facts:
    return ((scope, item) for item in items)


def fields(value: object, path: str = "") -> Iterator[str]:
    """Yield the path of each field in a JSON value, such as `.members[].name`."""
    if isinstance(value, dict):
        for key, each in value.items():
            name = "ID" if path.endswith(".progress") else key
            yield f"{path}.{name}"
            if name not in VARYING:
                yield from fields(each, f"{path}.{name}")
    elif isinstance(value, list):
        for each in value:
            yield from fields(each, f"{path}[]")


def flags() -> Facts:
    yield from facts("command etcd", (f"--{flag.name}" for flag in FLAGS))
    for module in ("etcd.proxies", "etcdctl.tree", "etcdutl.tree"):
        yield from command_flags(import_module(f"pyetcd.cli.{module}").root())


def command_flags(command: Command) -> Facts:
    for flag in (*command.flags, *command.persistent):
        yield f"command {command.path}", f"--{flag.name}"
        if flag.shorthand:
            yield f"command {command.path}", f"-{flag.shorthand}={flag.name}"
    for each in command.commands:
        yield from command_flags(each)


def rpcs() -> Facts:
    """Yield the services and their messages, which the JSON gateway shares."""
    for name in ("auth", "election", "health", "kv", "lock", "rpc"):
        file = import_module(f"pyetcd.proto.{name}_pb2").DESCRIPTOR
        for service in file.services_by_name.values():
            yield from facts(f"service {service.full_name}", service.methods_by_name)
        for message in file.message_types_by_name.values():
            yield from facts(
                f"message {message.full_name}", (f"{each.name}={each.number}" for each in message.fields)
            )


def chart_values(checkout: Path) -> Facts:
    chart = checkout / "packaging/helm/pyetcd"
    yield from facts("chart values", fields(yaml.safe_load((chart / "values.yaml").read_text())))
    with suppress(FileNotFoundError):  # 0.1.0 has no schema
        schema = json.loads((chart / "values.schema.json").read_text())
        yield from facts("chart values", fields(properties(schema)))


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
    if response.status == 200:
        with suppress(ValueError):
            yield from facts(f"{port} {path}", fields(json.loads(body)))


def page_actions(endpoint: str) -> Facts:
    from pyetcd import explore
    from pyetcd.ui.actions import READS, WRITES, start_action
    from pyetcd.ui.context import Context

    for name, action in (READS | WRITES).items():
        yield "page actions", name
        yield from facts(f"page /api/{name}", list(inspect.signature(action).parameters)[1:])
    with pyetcd.connect(endpoint, timeout=60) as client, client.lock("lock", ttl=600):
        lease = client.lease(600)
        for key in ("/a/b", "/a/b", "/c", "/d"):
            client.put(key, "a", lease=lease)
        client.delete("/d")
        context = Context(client, explore.Monitor(client), False)
        values = ARGUMENTS | {"id": f"{lease.id:x}"}
        for name in sorted(READS.keys() & ACTIONS.split()):
            _, *parameters = inspect.signature(READS[name]).parameters.values()
            arguments = {each.name: values[each.name] for each in parameters if each.default is each.empty}
            for line in start_action(context, name, json.dumps(arguments).encode()):
                step = json.loads(line)
                assert "error" not in step, (name, step)
                yield from facts(f"page /api/{name}", fields(step.get("result")))


def served(directory: str, paths: list[list[str]]) -> Facts:
    """Yield what a running member offers, with the metrics that have no series yet."""
    wanted = {
        "archive": f"{directory}/archive",
        "autopilot": True,
        "metrics": "extensive",
        "enable-pprof": True,
        "log-level": "debug",
    }
    settings = {flag.name.replace("-", "_"): wanted[flag.name] for flag in FLAGS if flag.name in wanted}
    with (
        mock.patch.object(metrics.Registry, "add", autospec=True, side_effect=metrics.Registry.add) as add,
        embed.Member(f"{directory}/data", **settings) as member,
    ):
        if find_spec("pyetcd.ui"):
            yield from page_actions(member.endpoint)
        for port, path in paths:
            yield from route(member.peer_url if port == "peer" else member.endpoint, port, path)
    for call in add.call_args_list:
        family = call.args[1]
        labels = getattr(family, "labels", None) or getattr(family, "_labels", ())
        yield from facts(f"metric {family.name}", (family.kind, *(f"{{{label}}}" for label in labels)))


if __name__ == "__main__":
    with TemporaryDirectory() as directory:
        found = [
            *flags(),
            *rpcs(),
            *chart_values(Path(sys.argv[1])),
            *served(directory, json.load(sys.stdin)),
        ]
    json.dump(found, sys.stdout)
