"""A serving member imports nothing: an import waits for the disk, and may find a newer version's files."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pyetcd
from tests.support.ports import free_port

# Runs a member, and prints its modules: once when it is ready, and again after SIGTERM has stopped it.
PROGRAM = """
import signal, sys
from pyetcd.cli.etcd import main
from pyetcd.server.host import OwnProcess

class Host(OwnProcess):
    def started(self, loop, end):
        loop.add_signal_handler(signal.SIGTERM, end, 0)

    def ready(self):
        print(*sys.modules)

main(process=Host())
print(*sys.modules)
"""


def use(url: str) -> None:
    with pyetcd.connect(url) as client, client.watch("key") as watch:
        client.put("key", "value", lease=client.lease(60))
        next(iter(watch))
        with client.lock("lock"):
            client.compact(client.maintenance.status().revision, physical=True)
        client.maintenance.defragment()
    opener = build_opener(ProxyHandler({}))
    for path, body in (("health", None), ("metrics", None), ("v3/kv/range", b'{"key": "a2V5"}')):
        with opener.open(f"{url}/{path}", body, timeout=30) as response:
            response.read()


def test_serving_and_stopping_import_nothing(tmp_path: Path) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    flags = [
        f"--data-dir={tmp_path / 'data'}",
        f"--listen-client-urls={url}",
        f"--advertise-client-urls={url}",
        f"--listen-peer-urls=http://127.0.0.1:{free_port()}",
    ]
    with subprocess.Popen([sys.executable, "-Iu", "-c", PROGRAM, *flags], stdout=subprocess.PIPE) as member:
        assert member.stdout is not None
        try:
            ready = set(member.stdout.readline().split())
            use(url)
            member.terminate()
            assert set(member.stdout.readline().split()) == ready
        finally:
            member.kill()
