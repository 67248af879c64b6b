"""Programs that fork or end while they have an embedded member."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.ports import free_port

HEAD = """
import os, socket, sys
from pyetcd import embed

flags = {"listen_client_urls": sys.argv[1], "listen_peer_urls": sys.argv[2], "unsafe_no_fsync": True}
member = embed.Member("data", wal_dir="log", **flags).start()
"""


def run(directory: Path, program: str, host: str = "127.0.0.1") -> str:
    urls = [f"http://{host}:{free_port()}" for _ in range(2)]
    command = [sys.executable, "-c", HEAD + program, *urls]
    done = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=150)
    assert done.returncode == 0, done.stderr
    assert "Traceback" not in done.stderr, done.stderr
    return done.stdout


@pytest.mark.parametrize(
    ("ending", "host"), [("member.stop()", "localhost"), ("os._exit(0)", "127.0.0.1")], ids=["stop", "crash"]
)
def test_a_child_keeps_neither_ports_nor_connections_nor_locks(
    tmp_path: Path, ending: str, host: str
) -> None:
    program = f"""
import time

visitor = socket.create_connection(("127.0.0.1", int(member.endpoint.split(":")[1])), timeout=60)
visitor.sendall(b"GET /version HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n")
visitor.recv(1)
parent = os.getpid()
if os.fork():
    {ending}
    sys.exit()
while os.getppid() == parent:
    time.sleep(0.01)
while visitor.recv(1000):
    pass
with member:
    print("started again")
"""
    assert run(tmp_path, program, host) == "started again\n"


def test_a_child_keeps_its_own_descriptors_and_its_exit_leaves_the_member_alone(tmp_path: Path) -> None:
    program = """
import gc

listener, file = socket.create_server(("127.0.0.1", 0)), open("data/own", "w")
socket.setdefaulttimeout(60)
if not os.fork():
    assert not member.running
    member.stop()
    del member
    gc.collect()
    listener.getsockname()
    print("child", file=file, flush=True)
    sys.exit()
assert os.wait()[1] == 0
assert os.get_blocking(listener.fileno())
with member.client(timeout=60) as client:
    client.put("k", "v")
member.stop()
assert member.failure is None
"""
    run(tmp_path, program)
    assert (tmp_path / "data" / "own").read_text() == "child\n"


def test_the_member_serves_threads_and_exit_handlers_after_the_main_thread(tmp_path: Path) -> None:
    program = """
import atexit, threading

def work():
    threading.main_thread().join()
    client.maintenance.defragment(timeout=60)
    print(client.put("k", "v").revision)

client = member.client(timeout=60)
threading.Thread(target=work).start()
atexit.register(lambda: print(member.stop(), member.failure))
"""
    assert run(tmp_path, program) == "2\nNone None\n"


def test_a_child_of_a_fork_from_c_does_not_wait_for_the_member(tmp_path: Path) -> None:
    program = """
import ctypes
sys.setswitchinterval(60)  # or the child may wait to hand the GIL to a thread that it does not have
if (child := ctypes.PyDLL(None).fork()) == 0:
    os._exit(member.running)
print(os.waitpid(child, 0)[1], member.running)
member.stop()
"""
    assert run(tmp_path, program) == "0 True\n"
