"""Runs the Go program in `go/`, and the nginx that some of its clients use, on one member's host."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path
from subprocess import PIPE, Popen

from tests.clusters.members import Member
from tests.comparison.views import PATIENCE_SECONDS, View
from tests.go_programs import go_program
from tests.support.waiting import until
from tests.surroundings.balancers import listens

NGINX_PORTS = range(4000, 4007)  # for the watchers, and for each kind of call
# nginx's own timers are off, because they would keep a fault from settling.
NGINX = """
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log off;
    grpc_connect_timeout 1h;
    grpc_read_timeout 1h;
    client_body_timeout 1h;
    %s
}
"""
BALANCER = """
    upstream to%(port)d { %(servers)s }
    server {
        listen %(port)d http2;
        location / { grpc_pass grpc://to%(port)d; }
    }
"""


class GoClients:
    """The processes end with the scene's namespace."""

    def __init__(self, member: Member, members: Sequence[Member]) -> None:
        endpoints = [f"127.0.0.1:{each.port}" for each in members]
        config = Path("nginx.conf").absolute()
        servers = " ".join(f"server {each} max_fails=0;" for each in endpoints)
        config.write_text(
            NGINX % "".join(BALANCER % {"port": port, "servers": servers} for port in NGINX_PORTS)
        )
        Popen([*member.before, "nginx", "-e", "nginx.log", "-p", config.parent, "-c", config])
        until(lambda: all(map(listens, NGINX_PORTS)), "nginx listens")
        flags = [
            f"-member=127.0.0.1:{member.port}",
            f"-all={','.join(endpoints)}",
            "-nginx=" + ",".join(f"127.0.0.1:{port}" for port in NGINX_PORTS),
            f"-patience={PATIENCE_SECONDS}s",
        ]
        self._program = Popen(
            [*member.before, go_program("bystanders"), *flags], stdin=PIPE, stdout=PIPE, text=True
        )
        assert self._program.stdout.readline() == "ready\n"

    def look(self) -> View:
        print(file=self._program.stdin, flush=True)
        return {name: set(facts) for name, facts in json.loads(self._program.stdout.readline()).items()}
