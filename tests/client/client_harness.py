"""Drives the asyncio client from blocking tests, and injects network faults."""

import asyncio
import inspect
import shutil
import threading
from concurrent.futures import Future
from contextlib import contextmanager
from functools import partial
from weakref import WeakKeyDictionary

import pytest

import pyetcd
from pyetcd.client.aio import runtime
from pyetcd.testing.faults import ClientFaults
from tests.interop.servers import Etcd, RealEtcd
from tests.support.ports import free_port
from tests.support.relay import Relay
from tests.support.waiting import until, until_async

PATIENCE = 60.0

only_pyetcd = pytest.mark.parametrize("server", ["pyetcd"], indirect=True)


def until_unavailable_says(words, call):
    """Repeat an impatient call. On a busy machine, it may time out before it learns the cause."""

    def says():
        with pytest.raises(pyetcd.Unavailable) as raised:
            call("k")
        return words in str(raised.value)

    until(says)


@contextmanager
def background_loop():
    """Run a loop in a thread. Fail if one of its tasks or callbacks raises unnoticed."""
    unnoticed = []
    with asyncio.Runner(loop_factory=asyncio.new_event_loop) as runner:
        loop = runner.get_loop()
        loop.set_exception_handler(lambda _, context: unnoticed.append(context))
        thread = threading.Thread(target=loop.run_forever, daemon=True)
        thread.start()
        try:
            yield loop
        finally:
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
    assert not unnoticed


_tasks_of_thread = threading.local()


def _in_task_of_thread(loop, call):
    """Run a coroutine function in the task that stands for this thread, since a lock knows its callers."""

    async def serve(calls):
        while True:
            call, outcome = await calls.get()
            try:
                outcome.set_result(await call())
            except Exception as error:
                outcome.set_exception(error)
            except BaseException:
                outcome.cancel()
                raise
            del call, outcome

    served = vars(_tasks_of_thread).setdefault("served", WeakKeyDictionary())
    if loop not in served:
        served[loop] = asyncio.Queue()
        loop.call_soon_threadsafe(
            lambda calls=served[loop]: runtime.spawn(partial(serve, calls), "test-thread")
        )
    loop.call_soon_threadsafe(served[loop].put_nowait, (call, outcome := Future()))
    return outcome.result()


class Driven:
    """Gives an object of the asyncio client the interface of its blocking twin."""

    def __init__(self, target, loop):
        self._target = target
        self._loop = loop

    def _run(self, function, /, *args, **options):
        if isinstance(options.get("lease"), Driven):
            options["lease"] = options["lease"]._target

        async def run():
            result = function(*args, **options)
            return await result if inspect.isawaitable(result) else result

        result = _in_task_of_thread(self._loop, run)
        return tuple(map(self._wrap, result)) if type(result) is tuple else self._wrap(result)

    def _wrap(self, value):
        is_async = type(value).__name__.startswith("Async") or inspect.isasyncgen(value)
        return Driven(value, self._loop) if is_async else value

    def __getattr__(self, name):
        if callable(getattr(type(self._target), name, None)):
            return lambda *args, **options: self._run(getattr(self._target, name), *args, **options)
        return self._run(getattr, self._target, name)

    def __enter__(self):
        return self.__aenter__()

    def __exit__(self, *exception):
        return self.__aexit__(*exception)

    def __iter__(self):
        return self

    def __next__(self):
        try:
            return self.__anext__()
        except StopAsyncIteration:
            raise StopIteration from None


class FaultyEndpoint(Relay):
    """Forwards TCP connections to a local port, or to several in turn.

    While `down`, it closes new connections. While `silent`, it discards all traffic. After a request that
    contains `mute_after`, it discards the responses on that connection. `stall_at` is a marker and an
    event: a connection pauses at the marker until the event is set.
    """

    def __init__(self, port, *more_ports):
        super().__init__()
        self.port = port
        self._more_ports = more_ports
        self.down = self.silent = False
        self.mute_after = self.stall_at = None
        self.muted = []
        self.accepted = 0
        listen_port = self.forward(self._next_port, free_port())
        self.url = f"127.0.0.1:{listen_port}"

    def cut(self, *, down=False):
        """Break all connections."""
        self._run(self._cut(down))

    async def _cut(self, down):
        self.down = down
        for connection in self._connections:
            connection.reset()

    def _next_port(self):
        ports = self.port, *self._more_ports
        port = ports[self.accepted % len(ports)]
        self.accepted += 1
        return port

    def _accepts(self):
        return not self.down

    async def _passes(self, connection, chunk, *, is_request):
        if is_request and self.mute_after and self.mute_after in chunk:
            self.mute_after = None
            self.muted.append(connection)
        if self.stall_at:
            marker, resume = self.stall_at
            if marker in chunk:
                await until_async(resume.is_set)
        if self.silent:
            return False
        return is_request or connection not in self.muted


class Faults(ClientFaults):
    """The fixtures' faults of one client, for any server and also for a `Driven` client."""

    def __init__(self, server):
        self._server = server

    def client(self, **options):
        return pyetcd.connect(self._server.client_url, timeout=PATIENCE)

    def cut_off(self, client):
        super().cut_off(_undriven(client))

    def reconnect(self, client):
        super().reconnect(_undriven(client))

    def lose_next_answer(self, client, *, after=0):
        super().lose_next_answer(_undriven(client), after=after)


def _undriven(client):
    return client._target if isinstance(client, Driven) else client


class Witness:
    """Knows, without asking etcd, who works on what. It notes each overlap."""

    def __init__(self):
        self.working, self.begun, self.overlaps = {}, [], []

    @contextmanager
    def at_work(self, subject, worker):
        mark = [worker]
        if (first := self.working.setdefault(subject, mark)) is not mark:
            self.overlaps.append((subject, first[0], worker))
        self.begun.append((subject, worker))
        try:
            yield
        finally:
            self.working.pop(subject, None)

    def workers(self):
        return {subject: worker for subject, (worker,) in self.working.copy().items()}


def prefer(client, url):
    """Replace the client's random choice of its first endpoint."""
    balancer = client._connection.balancer
    balancer.current = next(endpoint for endpoint in balancer.endpoints if endpoint.url == url)


def sibling_of(server, directory, **flags):
    """Start another server of the same kind, with further flags."""
    flags = {**server.flags, **flags}
    if isinstance(server, RealEtcd):
        return RealEtcd(server.executable, directory, **flags)
    return Etcd(directory, **flags)


def backed_up(server, directory):
    """Copy a server's data into `directory`. Return a function that takes the server back to that state."""

    def copy(source, target):
        server.stop()  # without fsync, etcd 3.5 loses writes if it is killed
        shutil.rmtree(target, ignore_errors=True)
        shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.tmp"))
        server.start()

    data, backup = server.directory / "data", directory / "backup"
    copy(data, backup)
    return lambda: copy(backup, data)
