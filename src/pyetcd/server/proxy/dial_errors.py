"""Describes the proxies' connection failures in the wording of Go's net package."""

from __future__ import annotations

import os
import re
import socket

from pyetcd.net.urls import join_host_port

# asyncio reports the address of a failure, and the failures of several addresses, only as text.
_FAILED_ADDRESS = re.compile(r"\[Errno (\d+)\] Connect call failed \('([^']+)'")


def dial_error(host: str, port: int, error: OSError) -> str:
    """Return the reason why a TCP connection could not be made."""
    if isinstance(error, socket.gaierror):
        reason = error.strerror if error.errno == socket.EAI_AGAIN else "no such host"
        return f"dial tcp: lookup {host}: {reason}"
    first = _FAILED_ADDRESS.search(str(error))
    if first is not None:
        host = first[2]
        error = OSError(int(first[1]), "")
    where = f"dial tcp {join_host_port(host, port)}"
    if isinstance(error, TimeoutError):
        return f"{where}: i/o timeout"
    reason = os.strerror(error.errno) if error.errno else str(error)  # asyncio rewords the message
    return f"{where}: connect: {reason.lower()}"
