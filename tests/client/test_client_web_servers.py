"""Workers of real web servers use their master's client, and leave its leases and locks alone."""

import json
import os
import signal
import socket
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from client_harness import PATIENCE, only_pyetcd, until

# Each worker serves one request, and is then replaced.
COMMANDS = {
    "uwsgi": "--master --http-socket fd://{fd} --module client_wsgi --need-app --max-requests 1"
    " --min-worker-lifetime 0",
    "gunicorn": "--preload --bind fd://{fd} --max-requests 1 --no-control-socket client_wsgi",
}


@only_pyetcd
@pytest.mark.parametrize("program", COMMANDS)
def test_recycled_workers_end_only_their_own_leases(program, server, other):
    def ask(path):
        with closing(HTTPConnection(*listener.getsockname(), timeout=PATIENCE / 2)) as connection:
            connection.request("GET", path)
            return json.load(connection.getresponse())

    def visit(path):
        try:
            return ask(path)
        except TimeoutError:
            if program != "uwsgi":
                raise
        # uWSGI forks without the GIL. If a thread of the master had it, the worker hangs at its birth.
        for worker in Path(f"/proc/{master.pid}/task/{master.pid}/children").read_text().split():
            os.kill(int(worker), signal.SIGKILL)
        return ask(path)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd = listener.fileno()
        with subprocess.Popen(
            [Path(sys.executable).with_name(program), *COMMANDS[program].format(fd=fd).split()],
            cwd=Path(__file__).parent,
            env=os.environ | {"CLIENT_ENDPOINT": server.client_url},
            pass_fds=[fd],
            start_new_session=True,
        ) as master:
            try:
                idle, first, second = visit("/idle"), visit("/"), visit("/")
                assert len({master.pid, idle["pid"], first.pop("pid"), second.pop("pid")}) == 4
                assert first == second == {"watched": True, "holds": False}
                until(lambda: not other.count("workers/"))  # so their exit handlers have run
                assert other.count("master/") == 2
            finally:
                os.killpg(master.pid, signal.SIGKILL)
