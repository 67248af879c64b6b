"""Minimal HTTP servers on plain sockets, whose exact bytes and closes a test controls."""

import socket
import ssl
import threading
from contextlib import contextmanager, suppress

from tests.native.wire_harness import CERTS

OK = b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok"


@contextmanager
def scripted(*scripts, close=True):
    """Serve one script per connection: read each request's head and send the script's next bytes."""
    listener = socket.create_server(("127.0.0.1", 0))
    heads, kept = [], []

    def run():
        for script in scripts:
            connection, _ = listener.accept()
            connection.settimeout(10)
            kept.append(connection)
            for words in script if isinstance(script, list) else [script]:
                head = b""
                while not head.endswith(b"\r\n\r\n"):
                    head += connection.recv(1)
                heads.append(head)
                with suppress(OSError):  # the wire need not hear it out
                    connection.sendall(words)
            if close:
                connection.close()

    def serve():
        with suppress(OSError):  # the test is over
            run()

    thread = threading.Thread(target=serve, daemon=True)
    thread.start()
    yield f"127.0.0.1:{listener.getsockname()[1]}", heads
    for used in (listener, *kept):
        with suppress(OSError):
            used.shutdown(socket.SHUT_RDWR)
        used.close()
    thread.join()


@contextmanager
def closing_after_each_answer(count, secure):
    """Answer one request per connection and close it. The yielded semaphore signals each close."""
    listener = socket.create_server(("127.0.0.1", 0))
    closed = threading.Semaphore(0)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(CERTS / "server.pem", CERTS / "server.key")

    def serve():
        for _ in range(count):
            connection, _ = listener.accept()
            if secure:
                connection = context.wrap_socket(connection, server_side=True)
            while not connection.recv(4096).endswith(b"\r\n\r\n"):
                pass
            connection.sendall(OK)
            connection.close()
            closed.release()

    thread = threading.Thread(target=serve, daemon=True)
    thread.start()
    yield listener.getsockname()[1], closed
    thread.join(10)
    listener.close()
