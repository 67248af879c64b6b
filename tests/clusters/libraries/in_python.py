"""This package's program with our typed client, and with grpcio. The first argument chooses."""

from __future__ import annotations

import os
import sys
import threading
import time
from collections.abc import Callable
from functools import partial

import grpc

import pyetcd
from pyetcd.proto.rpc_pb2 import WatchCreateRequest, WatchRequest, WatchResponse
from tests.clusters.cluster_leases import grant, keep_alive
from tests.clusters.rpc import Client
from tests.support.waiting import HANG_SECONDS

READ_PAUSE_SECONDS = 0.05


def say(line: str) -> None:
    os.write(sys.stdout.fileno(), f"{line}\n".encode())  # in one piece, whatever other threads say


def attempt(source: str, work: Callable[[], object]) -> None:
    try:
        work()
    except Exception as error:
        say(f"error {source} {error.details() if isinstance(error, grpc.RpcError) else repr(error)}")


def start(source: str, work: Callable[[], object]) -> None:
    threading.Thread(target=attempt, args=(source, work), daemon=True).start()


def repeat(source: str, work: Callable[[], object], pause_seconds: float) -> None:
    def for_ever() -> None:
        while True:
            attempt(source, work)
            time.sleep(pause_seconds)

    start(source, for_ever)


class Typed:
    def __init__(self, url: str) -> None:
        self._client = pyetcd.connect(url, timeout=HANG_SECONDS)

    def get(self, key: str) -> None:
        say(f"got {self._client.get(key).value.decode()}")

    def hold(self, key: str, ttl: str) -> None:
        with self._client.lease(int(ttl), on_lost=lambda *_: say("error lease is given up")) as lease:
            self._client.put(key, "held", lease=lease)
            repeat("serializable", lambda: self._client.get(key, serializable=True), READ_PAUSE_SECONDS)
            with self._client.watch("watched", start_revision=1) as watch:
                for event in watch:
                    say(f"event {event.value.decode()}")


class Grpcio:
    """It never opens its watch again. Like python-etcd3, it opens a stream for each renewal."""

    def __init__(self, url: str) -> None:
        self._client = Client(url.removeprefix("http://"), options=())

    def get(self, key: str) -> None:
        say(f"got {self._client.get(key.encode(), seconds=HANG_SECONDS).decode()}")

    def hold(self, key: str, ttl: str) -> None:
        lease = grant(self._client, int(ttl))
        self._client.put(key.encode(), b"held", lease)
        repeat("renewal", lambda: keep_alive(self._client, lease), int(ttl) / 6)
        repeat("serializable", lambda: self._client.get(key.encode(), serializable=True), READ_PAUSE_SECONDS)
        request = WatchRequest(create_request=WatchCreateRequest(key=b"watched", start_revision=1))
        for response in self._client.stream("Watch/Watch", iter([request]), WatchResponse):
            for event in response.events:
                say(f"event {event.kv.value.decode()}")


if __name__ == "__main__":
    program = {"typed": Typed, "grpcio": Grpcio}[sys.argv[1]](sys.argv[2])
    for line in sys.stdin:
        command, *words = line.split()
        start(command, partial(getattr(program, command), *words))
