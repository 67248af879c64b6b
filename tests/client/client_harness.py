"""Drives the asyncio client from blocking tests, and injects network faults."""

import asyncio
import inspect
import socket
import threading
from contextlib import contextmanager, suppress

import pytest

import pyetcd
from tests.support.ports import free_port
from tests.support.waiting import until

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

        result = asyncio.run_coroutine_threadsafe(run(), self._loop).result()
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


class Relay:
    """Forwards TCP connections to a local port, or to several in turn.

    While `down`, it closes new connections. While `silent`, it discards all traffic. After a request that
    contains `mute_after`, it discards the responses on that connection. `stall_at` is a marker and an
    event: a connection pauses at the marker until the event is set.
    """

    def __init__(self, port, *more_ports):
        self.port = port
        self._more_ports = more_ports
        self.down = self.silent = False
        self.mute_after = self.stall_at = None
        self.muted = []
        self.accepted = 0
        self._sockets = []
        self._lock = threading.Lock()
        self._listener = socket.create_server(("127.0.0.1", free_port()))
        self.url = f"127.0.0.1:{self._listener.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with suppress(OSError):
            while True:
                near, _ = self._listener.accept()
                ports = self.port, *self._more_ports
                port = ports[self.accepted % len(ports)]
                self.accepted += 1
                threading.Thread(target=self._serve, args=(near, port), daemon=True).start()

    def _serve(self, near, port):
        with suppress(OSError), near, socket.create_connection(("127.0.0.1", port)) as far:
            with self._lock:
                if self.down:
                    return
                self._sockets += [near, far]
            responses = threading.Thread(target=self._forward, args=(far, near), daemon=True)
            responses.start()
            self._forward(near, far)
            responses.join()

    def _forward(self, source, sink):
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 16):
                if (marker := self.mute_after) and marker in data:
                    self.mute_after = None
                    self.muted.append(source)
                if self.stall_at and self.stall_at[0] in data:
                    self.stall_at[1].wait()
                if not self.silent and sink not in self.muted:
                    sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def cut(self, *, down=False):
        """Break all connections."""
        with self._lock:
            self.down = down
            while self._sockets:
                with suppress(OSError):
                    self._sockets.pop().shutdown(socket.SHUT_RDWR)

    def close(self):
        self.cut(down=True)
        with suppress(OSError), self._listener:
            self._listener.shutdown(socket.SHUT_RDWR)


def prefer(client, url):
    """Replace the client's random choice of its first endpoint."""
    balancer = client._connection.balancer
    balancer.current = next(endpoint for endpoint in balancer.endpoints if endpoint.url == url)
