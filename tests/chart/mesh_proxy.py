"""A service mesh's sidecar, as a program: it forwards the TCP connections that iptables redirects to it."""

import signal
import socket
import struct
import sys
from contextlib import suppress
from threading import Thread

PORT = 15001
SO_ORIGINAL_DST = 80


def forward(client: socket.socket) -> None:
    with client, suppress(OSError):
        port, address = struct.unpack("!2xH4s8x", client.getsockopt(socket.SOL_IP, SO_ORIGINAL_DST, 16))
        with socket.create_connection((socket.inet_ntoa(address), port)) as server:
            back = Thread(target=copy, args=(server, client))
            back.start()
            copy(client, server)
            back.join()


def copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65536):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("the proxy got SIGTERM"))
    with socket.create_server(("", PORT)) as listener:
        while True:
            Thread(target=forward, args=(listener.accept()[0],), daemon=True).start()
