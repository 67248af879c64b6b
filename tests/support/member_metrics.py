"""Reads a metric of a real server."""

from __future__ import annotations

import urllib.request

from tests.interop.servers import Server
from tests.server.proxy.running import SECONDS


def member_metric(server: Server, name: str) -> float:
    with urllib.request.urlopen(f"{server.client_url}/metrics", timeout=SECONDS) as answer:
        text = answer.read().decode()
    return float(next(line.split()[1] for line in text.splitlines() if line.startswith(name + " ")))
