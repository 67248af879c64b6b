"""A signal handler that raises leaves no lock between the client's threads held."""

import re
import subprocess
import sys

from tests.client.interruptions import CLIENT

ALARMS = """
import contextlib, signal
from pyetcd.client.thread_lock import ThreadLock

def use_until_the_alarm(lock):
    signal.setitimer(signal.ITIMER_REAL, 1e-4)
    while True:
        with lock:
            pass

signal.signal(signal.SIGALRM, signal.default_int_handler)
locks = [ThreadLock() for _ in range(200)]
for lock in locks:
    with contextlib.suppress(KeyboardInterrupt):
        use_until_the_alarm(lock)
print(sum(lock._is_owned() for lock in locks))
"""


def test_no_alarm_leaves_the_lock_held():
    assert subprocess.check_output([sys.executable, "-c", ALARMS], text=True) == "0\n"


def test_the_client_makes_no_lock_of_another_kind():
    makes_lock = re.compile(r"\b(RLock|allocate_lock|threading\.(Lock|Condition))\b")
    makers = [path.name for path in CLIENT.rglob("*.py") if makes_lock.search(path.read_text())]
    assert makers == ["thread_lock.py"]
