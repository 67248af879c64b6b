"""No background thread is being started when the interpreter shuts down."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.skipif(sys.version_info >= (3, 11, 6), reason="this Python survives such a start")

PRELUDE = """
import atexit, threading, time

atexit.register(lambda: last_handler())  # before the import, so that it runs after the client's
from pyetcd.client import thread_starts
from pyetcd.client.blocking import runtime
"""

A_START_AFTER_THE_EXIT = """
exiting, has_run = threading.Event(), threading.Event()

def monitor():
    exiting.wait()
    runtime.spawn(has_run.set, "pump")

def last_handler():
    exiting.set()
    print(has_run.wait(patience))

runtime.spawn(monitor, "monitor")
"""

A_THREAD_OF_A_LATER_HANDLER = """
def last_handler():
    has_run = threading.Event()
    runtime.spawn(lambda: runtime.spawn(has_run.set, "pump"), "monitor")
    print(has_run.wait(60))
"""

A_START_UNDER_WAY = """
has_begun = threading.Event()

class Slow(threading.Thread):
    def start(self):
        has_begun.set()
        time.sleep(0.5)
        super().start()

def last_handler():
    print(slow.ident is not None)

slow = Slow(daemon=True)
runtime.spawn(lambda: thread_starts.start(slow), "monitor")
has_begun.wait()
"""


def output_of(program, pause):
    source = f"{PRELUDE}\nthread_starts.PAUSE_SECONDS = {pause}\n{program}"
    return subprocess.check_output([sys.executable, "-c", source], stderr=subprocess.STDOUT, text=True)


def test_a_background_thread_starts_no_other_during_the_pause():
    assert output_of(f"patience = 0.5\n{A_START_AFTER_THE_EXIT}", pause=600) == "False\n"


def test_a_delayed_thread_starts_after_the_pause():
    assert output_of(f"patience = 60\n{A_START_AFTER_THE_EXIT}", pause=0.2) == "True\n"


def test_a_thread_that_a_later_exit_handler_starts_is_not_delayed():
    assert output_of(A_THREAD_OF_A_LATER_HANDLER, pause=600) == "True\n"


def test_the_exit_waits_for_a_start_that_is_under_way():
    assert output_of(A_START_UNDER_WAY, pause=600) == "True\n"
