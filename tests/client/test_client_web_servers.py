"""Workers of real web servers use their master's client, and leave its leases and locks alone."""

import json
import os
import signal
import socket
import subprocess
import sys
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

import pytest

from tests.client.client_harness import PATIENCE, only_pyetcd
from tests.support.waiting import until

# Each worker serves one request, and is then replaced.
UWSGI = (
    "uwsgi --master --http-socket fd://{fd} --module client_wsgi --need-app --max-requests 1"
    " --min-worker-lifetime 0"
)
COMMANDS = {
    "uwsgi": UWSGI,
    "uwsgi-with-hooks": f"{UWSGI} --py-call-uwsgi-fork-hooks",
    "gunicorn": "gunicorn --preload --bind fd://{fd} --max-requests 1 --no-control-socket client_wsgi",
}
GUNICORN = "gunicorn --preload --bind fd://{fd} --timeout 0 --no-control-socket client_mirror_wsgi"


@contextmanager
def serving(command, settings):
    """Run a web server. Yield its master, and a function that visits a path."""

    def visit(path="/"):
        with closing(HTTPConnection(*listener.getsockname(), timeout=PATIENCE)) as connection:
            connection.request("GET", path)
            return json.load(connection.getresponse())

    with socket.create_server(("127.0.0.1", 0)) as listener:
        fd = listener.fileno()
        program, *arguments = command.format(fd=fd).split()
        with subprocess.Popen(
            [Path(sys.executable).with_name(program), *arguments],
            cwd=Path(__file__).parent,
            env=os.environ | settings,
            pass_fds=[fd],
            start_new_session=True,
        ) as master:
            try:
                yield master, visit
            finally:
                os.killpg(master.pid, signal.SIGKILL)


@only_pyetcd
@pytest.mark.parametrize("kind", COMMANDS)
def test_recycled_workers_end_only_their_own_leases(kind, server, other):
    settings = {"CLIENT_ENDPOINT": server.client_url, "CLIENT_MASTER_SLEEPS": "1" if kind == "uwsgi" else ""}
    with serving(COMMANDS[kind], settings) as (master, visit):
        idle, first, second = visit("/idle"), visit("/"), visit("/")
        assert len({master.pid, idle["pid"], first.pop("pid"), second.pop("pid")}) == 4
        assert first == second == {"watched": True, "holds": False}
        until(lambda: not other.count("workers/"))  # so their exit handlers have run
        assert other.count("master/") == 2


@only_pyetcd
@pytest.mark.parametrize(
    ("worker", "patches_early"), [("sync", ""), ("gthread", ""), ("gevent", ""), ("gevent", "early")]
)
def test_a_worker_has_its_masters_mirror_also_in_an_outage(worker, patches_early, relay, other, capfd):
    other.put("config/color", "blue")
    settings = {"CLIENT_ENDPOINT": relay.url, "CLIENT_PATCHES_EARLY": patches_early}
    with serving(f"{GUNICORN} --worker-class {worker}", settings) as (master, visit):
        first = visit()
        assert (first["colors"], first["connected"]) == (["blue", "blue"], True)
        relay.cut(down=True)
        other.put("config/color", "green")
        os.kill(first["pid"], signal.SIGKILL)
        if patches_early:  # gevent then hides the worker's death from gunicorn
            master.send_signal(signal.SIGTTIN)
        second = visit()
        assert second.pop("pid") != first["pid"]
        assert second == {"colors": ["blue", "blue"], "connected": False}
        relay.down = False
        until(lambda: visit()["colors"] == ["green", "green"])
    printed = capfd.readouterr().err
    assert (printed.count("do not run in forked processes"), printed.count("Traceback")) == (1, 0), printed
