"""The programs that `forking.py` starts. Their standard input is the connection to the test's process."""

from __future__ import annotations

import gc
import os
import pkgutil
import socket
import sys
import time
from collections.abc import Sequence
from multiprocessing.connection import Connection
from typing import NoReturn

# `serve` imports these late. The template imports them once for all members.
import pyetcd.base.runtime.loop
import pyetcd.server.data_dir
import pyetcd.server.default_host
import pyetcd.server.run  # noqa: F401
from pyetcd.config.flags import FlagError, HelpWanted, parse_arguments
from pyetcd.server.process import serve
from pyetcd.testing.channel import Launch
from pyetcd.testing.control import Control


def fork_on_request() -> None:
    """Fork for each pair of descriptors received. This process must never start a thread."""
    requests = socket.socket(fileno=os.dup(0))
    with open(os.devnull, "wb") as nowhere:  # the reader of the first output may wait for its end
        for number in (1, 2):
            os.dup2(nowhere.fileno(), number)
    while descriptors := socket.recv_fds(requests, 1, 2)[1]:
        control, output = descriptors
        if (between := os.fork()) == 0:
            for number, fd in enumerate((control, output, output)):
                os.dup2(fd, number)
            for fd in (requests.detach(), control, output):
                os.close(fd)
            if os.fork() == 0:
                run_launch()
            os._exit(0)  # the test's process adopts the new one
        os.close(control)
        os.close(output)
        os.waitpid(between, 0)
        requests.send(b".")


def run_launch() -> NoReturn:
    """Receive a `Launch`, carry it out, and exit with the result of its function."""
    gc.freeze()  # a collection would copy the pages that are shared with the template
    gc.enable()
    with Connection(os.dup(0)) as connection:
        launch: Launch = connection.recv()
        connection.send(os.getpid())
    os.chdir(launch.directory)
    os.environ.clear()
    os.environ.update(launch.environment)
    time.tzset()
    sys.argv = sys.orig_argv = list(launch.argv)
    sys.exit(pkgutil.resolve_name(launch.function)(*launch.values))


def run_member(cut_off: Sequence[str]) -> int:
    """Serve under a test's control, and return the exit code. The peer URLs in `cut_off` are out of reach."""
    try:
        settings = parse_arguments(sys.argv[1:])
        if settings.values.get("version"):
            raise HelpWanted
    except FlagError as error:
        print(error, file=sys.stderr)
        return 2
    except HelpWanted:
        sys.exit("--help and --version start no member")
    return serve(settings, sys.argv, os.environ, Control(Connection(0), cut_off))
