"""The programs that `process.py` starts. Their standard input is the connection to the test's process."""

from __future__ import annotations

import gc
import os
import socket
import sys
import time
from multiprocessing.connection import Connection
from typing import NoReturn

# `serve` imports these late. The template imports them once for all members.
import pyetcd.base.runtime.loop
import pyetcd.server.data_dir
import pyetcd.server.default_host
import pyetcd.server.run  # noqa: F401
from pyetcd.config.flags import FlagError, HelpWanted, parse_arguments
from pyetcd.server.process import serve
from pyetcd.testing.channel import PID, Launch
from pyetcd.testing.control import Control


def fork_members() -> None:
    """Fork a member for each pair of descriptors received. This process must never start a thread."""
    requests = socket.socket(fileno=os.dup(0))
    while descriptors := socket.recv_fds(requests, 1, 2)[1]:
        control, output = descriptors
        if (between := os.fork()) == 0:
            for number, fd in enumerate((control, output, output)):
                os.dup2(fd, number)
            for fd in (requests.detach(), control, output):
                os.close(fd)
            if os.fork() == 0:
                run_member()
            os._exit(0)  # the test's process adopts the member
        os.close(control)
        os.close(output)
        os.waitpid(between, 0)
        requests.send(b".")


def run_member() -> NoReturn:
    gc.freeze()  # a collection would copy the pages that are shared with the template
    gc.enable()
    connection = Connection(0)
    launch: Launch = connection.recv()
    connection.send((PID, os.getpid()))
    os.chdir(launch.directory)
    os.environ.clear()
    os.environ.update(launch.environment)
    time.tzset()
    try:
        settings = parse_arguments(launch.arguments)
        if settings.values.get("version"):
            raise HelpWanted
    except FlagError as error:
        print(error, file=sys.stderr)
        sys.exit(2)
    except HelpWanted:
        sys.exit("--help and --version start no member")
    sys.exit(serve(settings, ["etcd", *launch.arguments], os.environ, Control(connection, launch.cut_off)))
