"""Helpers for declaring etcdctl's commands."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pyetcd.cli import program
from pyetcd.cli.command import Command, Invocation
from pyetcd.cli.flag import Flag


def later(module: str, function: str) -> Callable[[Invocation], None]:
    return program.later("pyetcd.cli.etcdctl", module, function)


def parent(
    name: str,
    short: str,
    group: str,
    commands: Sequence[Command],
    persistent: Sequence[Flag] = (),
) -> Command:
    return Command(
        f"{name} <subcommand>",
        f"{short}; see `etcdctl {name} --help`",
        long=short,
        group=group,
        commands=commands,
        persistent=persistent,
    )
