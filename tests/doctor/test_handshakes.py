"""The handshakes that read the members' certificates."""

import signal
import socket
import subprocess
import sys

# As etcdctl does, this ends at an interrupt without waiting for its threads.
READ_CERTIFICATE = """
import os, sys
from pyetcd.client.admin_results import Member
from pyetcd.doctor.handshakes import certificates
from pyetcd.explore.facts import Seen

try:
    certificates([Seen(Member(1, "m1", [], [], False), url) for url in sys.argv[1:]], None, 3600)
except KeyboardInterrupt:
    os._exit(130)
"""


def test_ctrl_c_does_not_wait_for_silent_ports() -> None:
    """Two ports, because a pool never waits for the thread that it was starting when interrupted."""
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as two:
        urls = [f"https://127.0.0.1:{silent.getsockname()[1]}" for silent in (one, two)]
        with subprocess.Popen([sys.executable, "-c", READ_CERTIFICATE, *urls]) as process:
            try:
                with one.accept()[0], two.accept()[0]:
                    process.send_signal(signal.SIGINT)
                    assert process.wait(60) == 130
            finally:
                process.kill()
