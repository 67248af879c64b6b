"""Raises an exception at each point of the client in turn, as a signal handler could."""

import linecache
import re
import sys
from contextlib import contextmanager
from pathlib import Path

import pyetcd.client

CLIENT = Path(pyetcd.client.__file__).parent
STATELESS = ("arguments.py", "codec.py", "deadlines.py", "forks.py", "_green.py", "policy.py", "txn.py")
TRANSPORT = ("balancer.py", "connection.py", "runtime.py", "unread.py", "watch.py", "watch_stream.py")
# Python runs no handler between the end of such a block and the release of its lock, but it reports a line.
LOCKING = re.compile(r" *with [\w.]*lock:")


class Interruption(BaseException):
    pass


class Interrupter:
    """Interrupts each run at the first point that no run has been interrupted at.

    The points are the start of a function, each line, and the return from a function in C. They count once
    for each line that calls their function. Only calls from `scenario` count, not those of other tasks.
    """

    def __init__(self, scenario, skipped=()):
        self.point = None  # of the last run, which was the final one if there is none
        self.points = set()
        self.has_begun = False  # whether the scenario's call had got past its opening `try`
        self._files = {str(path) for path in CLIENT.rglob("*.py") if path.name not in STATELESS + skipped}
        self._code = scenario.__code__
        self.errors = []  # a notebook keeps them too, with all variables of their frames

    @contextmanager
    def run(self):
        self.point, tracer = None, sys.gettrace()
        sys.settrace(self._trace)
        sys.setprofile(self._profile)
        try:
            yield
        except Interruption as error:
            self.errors.append(error)
        else:
            assert self.point is None, f"the exception at {self.point} was swallowed"
        finally:
            sys.setprofile(None)
            sys.settrace(tracer)

    def _trace(self, frame, event, _):
        if frame.f_code.co_filename not in self._files:
            return None
        is_start = event == "call" and frame.f_lineno == frame.f_code.co_firstlineno  # and no resumption
        if is_start or event == "line":
            self._reach(frame, event)
        return self._trace

    def _profile(self, frame, event, _):
        if event == "c_return" and frame.f_code.co_filename in self._files:
            self._reach(frame, event)

    def _reach(self, frame, event):
        caller = frame.f_back
        point = frame.f_code.co_qualname, frame.f_lineno, event, caller.f_code.co_name, caller.f_lineno
        if self.point or point in self.points:
            return
        line = linecache.getline(frame.f_code.co_filename, frame.f_lineno)
        if not LOCKING.match(line) and self._is_in_scenario(frame):
            is_opening = event == "call" or line.strip() in ("try:", "holder = None")
            self.has_begun = not (caller.f_code is self._code and is_opening)
            self.point = point
            self.points.add(point)
            raise Interruption

    def _is_in_scenario(self, frame):
        while frame is not None and frame.f_code.co_name not in ("__del__", "<genexpr>"):  # finalizers
            if frame.f_code is self._code:
                return True
            frame = frame.f_back
        return False
