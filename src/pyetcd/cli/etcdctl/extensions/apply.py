"""`apply`: makes a cluster's users, roles and limits match a file, or prints that file."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager, redirect_stdout
from dataclasses import replace
from functools import partial
from pathlib import Path

from pyetcd.base.gotext import os_error
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions import team_file
from pyetcd.cli.etcdctl.extensions.exploring import connected
from pyetcd.cli.etcdctl.extensions.team_file import Teams
from pyetcd.cli.etcdctl.extensions.team_plan import Plan, Step, first_difference, plan
from pyetcd.cli.etcdctl.formats.output import emit, flush
from pyetcd.cli.etcdctl.interrupts import Interrupts
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, BAD_FEATURE, ERROR, INVALID_INPUT, Exit
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError, NoSpace
from pyetcd.explore import Refused, accounts, key_text, rights
from pyetcd.explore.access import ROOT
from pyetcd.explore.observing.observer import Observer
from pyetcd.proto import limits

CHECK = "check the result"
UNPRUNED = "the cluster has more than the file: remove what is listed with --prune, or add it to the file"


def apply(call: Invocation) -> None:
    prune = call.on("prune")
    if call.on("print"):
        if call.args or prune or call.on("dry-run"):
            raise Exit(BAD_ARGS, "--print takes no file, --prune or --dry-run; it writes to standard output")
        with connected(call, settings=_settings(call, "yaml")) as (client, _):
            emit(team_file.printed(accounts(client), _stored_limits(client)))
        return
    if not call.args:
        raise Exit(BAD_ARGS, "apply command needs one file, or --print")
    [path] = call.args
    with _mistakes_in(path):
        teams = _read(path)
        if prune and not teams.has_end:
            raise Refused(
                "--prune needs `...` as the last line, so that a file that is cut short removes nothing"
            )
    with connected(call, settings=_settings(call)) as (client, _):
        with _mistakes_in(path):
            planned = plan(client, teams, accounts(client), rights(client).user, prune=prune)
        _show(planned, _not_enforcing(client) if teams.limits else [])
        count = len(planned.steps) + len(planned.last)
        if call.on("dry-run"):
            emit(f"Dry run: {_changes(count)} would be made.\n")
        else:
            _carry_out(client, teams, planned, prune)
            emit(f"Made {_changes(count)}.\n" if count else "Nothing to change.\n")
            if planned.kept:
                raise Exit(ERROR, UNPRUNED)


def _settings(call: Invocation, *more_formats: str) -> Settings:
    with redirect_stdout(sys.stderr):  # a prompt for the password must not become part of the printed file
        settings = Settings(call)
    if settings.format not in ("simple", *more_formats):
        raise Exit(BAD_FEATURE, f"{settings.format} not supported as output format")
    return settings


@contextmanager
def _mistakes_in(path: str) -> Iterator[None]:
    try:
        yield
    except Refused as error:
        raise Exit(INVALID_INPUT, f"{'standard input' if path == '-' else path}: {error}") from None


def _read(path: str) -> Teams:
    try:
        with open(os.dup(0) if path == "-" else path, "rb") as file:
            data = file.read(team_file.FILE_BYTES_MAX + 1)
    except OSError as error:
        raise Exit(ERROR, f"read {path}: {os_error(error)}") from None
    return team_file.read(data, Path(path).parent)


def _stored_limits(client: Client) -> Iterator[limits.Limit]:
    for kv in client.scan(limits.RESERVED):
        try:
            yield limits.decode(kv.key, kv.value)
        except limits.LimitError as error:
            print(f"Warning: left out {key_text(kv.key)}, which is no limit: {error}.", file=sys.stderr)


def _not_enforcing(client: Client) -> list[str]:
    """Return the members that enforce no limits, as far as their metrics are at hand."""
    with closing(Observer(client)) as observer:
        known = [seen for seen in observer.glance().members if seen.is_go or seen.is_pyetcd]
    return [seen.name for seen in known if not seen.metrics.series("pyetcd_limits_stored")]


def _show(planned: Plan, not_enforcing: list[str]) -> None:
    emit("".join(f"{step.text}\n" for step in planned.steps + planned.last))
    emit("".join(f"only with --prune: {step.text}\n" for step in planned.kept))
    if planned.skips_passwords:
        emit("Authentication is off, so the passwords of existing users were neither compared nor set.\n")
    if not_enforcing:
        emit(f"These members only store the limits, and enforce none: {', '.join(not_enforcing)}.\n")
    flush()


def _carry_out(client: Client, teams: Teams, planned: Plan, prune: bool) -> None:
    """Run the steps, and check the result. A signal takes effect between two steps.

    A failure stops the run, unless a full database refuses a limit, since rights must still be taken away.
    """
    interrupts = Interrupts()
    unstored: list[str] = []

    def run(steps: list[Step]) -> None:
        for step in steps:
            try:
                if interrupts.came:
                    raise Refused("interrupted")
                step.run()
            except NoSpace:
                unstored.append(f'"{step.text}"')
            except (EtcdError, Refused) as error:
                raise Exit(ERROR, f'{error}\nStopped at "{step.text}". Run it again to finish.') from None

    def check(reader: Client) -> None:
        due = replace(teams, limits=None) if unstored else teams
        if step := first_difference(reader, due, accounts(reader), prune=prune):
            raise Refused(f"someone else is changing the cluster; it remains to {step.text}")

    def check_as_root() -> None:
        password = (teams.users or {})[ROOT].password
        if password is not None:
            with client.at(client.endpoints, user=ROOT, password=password) as root:
                check(root)
            return
        try:
            check(client)
        except EtcdError as error:
            raise Refused(
                f"{error}; root's certificate counts only with the members' --client-cert-auth"
            ) from None

    if planned.steps:
        run([*planned.steps, Step(CHECK, partial(check, client))])
    run(planned.last)
    if planned.enables:
        run([Step(CHECK, check_as_root)])
    if unstored:
        raise Exit(
            ERROR,
            f"the database is full, so all is done but {', '.join(unstored)}.\n"
            "Free space, disarm the alarm, and run it again to finish.",
        )


def _changes(count: int) -> str:
    return "1 change" if count == 1 else f"{count} changes"
