"""Raises an exception at each point of the client in turn, as a signal handler could."""

import linecache
import re
import sys
from contextlib import contextmanager
from pathlib import Path

import pyetcd.client

CLIENT = Path(pyetcd.client.__file__).parent
STATELESS = ("arguments.py", "codec.py", "deadlines.py", "forks.py", "green.py", "policy.py", "txn.py")
TRANSPORT = ("balancer.py", "connection.py", "runtime.py", "unread.py", "watch.py", "watch_stream.py")
# Python runs handlers at the start of a function, after a call of one in C, and in a loop. It also reports a
# line where it runs none: between the end of a block and its `__exit__`, and in lines without a call.
HAS_SIGNALS = re.compile(r" *(while|for) |(?! *with ([\w.]*lock|Finally\(.*\)):).*\(")


class Interruption(BaseException):
    pass


class Interrupter:
    """Interrupts each run at the first point that no run has been interrupted at.

    The points are the start of a function, each line with a call or a loop, and the return from a function in
    C. They count once for each line that calls their function. Only calls from `scenario` count, not those of
    other tasks.
    """

    def __init__(self, scenario, skipped=()):
        self.point = None  # of the last run, which was the final one if there is none
        self.points = set()
        self.has_begun = False  # whether the scenario's call had got past its opening `try`
        self.called = set()  # the names of the functions that the last run has started
        self._files = {str(path) for path in CLIENT.rglob("*.py") if path.name not in STATELESS + skipped}
        self._code = scenario.__code__
        self.errors = []  # a notebook keeps them too, with all variables of their frames

    @contextmanager
    def run(self):
        self.point, self.called, tracer = None, set(), sys.gettrace()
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
        if is_start and not self.point:
            self.called.add(frame.f_code.co_name)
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
        if (event != "line" or HAS_SIGNALS.match(line)) and self._is_in_scenario(frame):
            self.has_begun = not (caller.f_code is self._code and event == "call")
            self.point = point
            self.points.add(point)
            raise Interruption

    def _is_in_scenario(self, frame):
        while frame is not None and frame.f_code.co_name not in ("__del__", "<genexpr>"):  # finalizers
            if frame.f_code is self._code:
                return True
            frame = frame.f_back
        return False
