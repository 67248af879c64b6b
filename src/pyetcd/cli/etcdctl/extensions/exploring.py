"""Connects the commands that are built on `pyetcd.explore`, and shows their progress."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager

from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.formats.output import Printer
from pyetcd.cli.etcdctl.session import printer_for, raw, typed_client
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, BAD_FEATURE, ERROR, Exit
from pyetcd.cli.progress_bar import ProgressBar
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError
from pyetcd.explore import Refused, Work

BAR_FROM_KEYS = 10_000


def prefix_argument(call: Invocation) -> bytes:
    return raw(call.args[0]) if call.args else b""


def separator_flag(call: Invocation) -> bytes:
    if not call.text("separator"):
        raise Exit(BAD_ARGS, "--separator must not be empty")
    return raw(call.text("separator"))


def at_least(least: int, call: Invocation, flag: str) -> int:
    if call.number(flag) < least:
        raise Exit(BAD_ARGS, f"--{flag} must not be less than {least}")
    return call.number(flag)


@contextmanager
def connected(
    call: Invocation, *more_formats: str, settings: Settings | None = None
) -> Iterator[tuple[Client, Printer]]:
    """Provide a client and a printer, and turn the errors of the block into Exit.

    A command that needs its `settings` too passes them, because they can be read only once.
    """
    settings = settings or Settings(call)
    if settings.format not in ("simple", "json", "yaml", *more_formats):
        raise Exit(BAD_FEATURE, f"{settings.format} not supported as output format")
    try:
        with typed_client(settings) as client:
            yield client, printer_for(settings)
    except EtcdError as error:
        raise Exit(ERROR, error.message) from None  # as the other commands print it
    except Refused as error:
        raise Exit(ERROR, str(error)) from None


def with_bar[T](work: Work[T]) -> Work[T]:
    """Pass the steps on, and draw a progress bar once there is much to do."""
    yield next(work)
    with closing(ProgressBar(0)) as bar:
        for step in work:
            if bar.total or step.total >= BAR_FROM_KEYS:
                bar.reached(step.done, step.total)
            yield step


def fail_if_restricted(is_restricted: bool) -> None:
    """Raise Exit after an output that lacks the keys which the user may not read."""
    if is_restricted:
        raise Exit(
            ERROR, "permission denied for a part of the prefix: only the keys that you may read are shown"
        )


def keys_counted(count: int) -> str:
    return "1 key" if count == 1 else f"{count} keys"
