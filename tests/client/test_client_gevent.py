"""The client works under each of gevent's patches, and refuses eventlet and trio.

Greenlets survive a fork, unlike threads. Those of the client must not disturb either process.
"""

import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

import pyetcd
from tests.client.client_harness import PATIENCE, only_pyetcd

PROGRAMS = Path(__file__).with_name("client_gevent_programs.py")


def output_of(*arguments, script=PROGRAMS):
    command = [sys.executable, "-Wignore::DeprecationWarning", script, *map(str, arguments)]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE * 2)
    assert (ran.returncode, ran.stderr) == (0, ""), ran.stderr
    return ran.stdout


@pytest.mark.parametrize("switches", range(1, 5))
def test_a_fork_is_quiet_at_each_step_of_starting_background_work(switches):
    assert output_of("fork_while_work_starts", switches) == "begun in the parent\n"


@only_pyetcd
def test_a_child_leaves_the_signal_of_a_reply_to_its_parent(server):
    assert output_of("fork_while_a_reply_is_unread", f"127.0.0.1:{server.port}") == "answered\n"


@only_pyetcd
@pytest.mark.parametrize("unpatched", ["", "thread", "thread,select", "select", "queue,time"])
@pytest.mark.parametrize("moment", ["first", "after use"])
def test_greenlets_and_the_thread_pool_share_a_client(server, other, unpatched, moment):
    """`import grequests` leaves `thread` and `select` unpatched."""
    script = PROGRAMS.with_name("client_gevent_patches.py")
    assert output_of(server.client_url, unpatched, moment, script=script) == "done\n"


def test_no_thread_gets_a_module_that_another_is_still_importing(tmp_path):
    assert output_of("import_in_several_threads", tmp_path) == "complete\n"


@only_pyetcd
def test_eventlet_is_refused_with_advice(other, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "eventlet.patcher", SimpleNamespace(is_monkey_patched=lambda _: True))
        with pytest.raises(RuntimeError, match=r"eventlet.*use gevent"):
            other.get("k")


@only_pyetcd
def test_another_loop_than_asyncios_is_refused_with_advice(server):
    client = pyetcd.connect_async(server.client_url)
    for call in (client.get("k"), client.lock("k").__aenter__(), client.watch("k"), client.mirror()):
        with pytest.raises(RuntimeError, match=r"under trio, use pyetcd\.connect"):
            next(call.__await__())
