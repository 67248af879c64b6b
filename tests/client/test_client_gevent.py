"""Greenlets survive a fork, unlike threads. Those of the client must not disturb either process."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.client.client_harness import PATIENCE, only_pyetcd

PROGRAMS = Path(__file__).with_name("client_gevent_programs.py")


def output_of(program, argument):
    command = [sys.executable, "-Wignore::DeprecationWarning", PROGRAMS, program, str(argument)]
    ran = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE * 2)
    assert (ran.returncode, ran.stderr) == (0, ""), ran.stderr
    return ran.stdout


@pytest.mark.parametrize("switches", range(1, 5))
def test_a_fork_is_quiet_at_each_step_of_starting_background_work(switches):
    assert output_of("fork_while_work_starts", switches) == "begun in the parent\n"


@only_pyetcd
def test_a_child_leaves_the_signal_of_a_reply_to_its_parent(server):
    assert output_of("fork_while_a_reply_is_unread", f"127.0.0.1:{server.port}") == "answered\n"
