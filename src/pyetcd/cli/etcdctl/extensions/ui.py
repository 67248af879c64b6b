"""`ui`: serves a page for the cluster on this machine, and opens it in the browser."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
import threading
import webbrowser
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import NamedTemporaryFile

from pyetcd import explore
from pyetcd.cli.command import Invocation
from pyetcd.cli.etcdctl.extensions.archived_keys import archived_changes, archived_keys
from pyetcd.cli.etcdctl.extensions.authors import Lookups
from pyetcd.cli.etcdctl.extensions.doctor import connection_variables
from pyetcd.cli.etcdctl.session import typed_client
from pyetcd.cli.etcdctl.settings import Settings
from pyetcd.cli.exits import BAD_ARGS, ERROR, Exit
from pyetcd.client.blocking.client import Client
from pyetcd.client.errors import EtcdError, PermissionDenied, Unavailable
from pyetcd.net.listen import PORT_MAX
from pyetcd.tools.ui.actions import start_action
from pyetcd.tools.ui.context import Context
from pyetcd.tools.ui.server import PageServer

# Without one of these, Python would start a text browser. That takes the terminal and cannot run the page.
DESKTOP_VARIABLES = ("BROWSER", "DISPLAY", "WAYLAND_DISPLAY")


def ui(call: Invocation) -> None:
    port, may_write = call.number("port"), call.on("write")
    if not 0 <= port <= PORT_MAX:
        raise Exit(BAD_ARGS, f"--port must be between 0 and {PORT_MAX}")
    settings = Settings(call)
    client = typed_client(settings)
    context = Context(client, explore.Monitor(client), may_write)
    _check_connection(client, context.monitor)
    context.has_archive = bool(call.text("from") or call.text("timeline"))
    context.archived = _refusing(partial(archived_keys, call, settings))
    context.archived_changes = _refusing(partial(archived_changes, call, settings))
    context.lookups = partial(Lookups, call, settings, doubts_timeline=call.on("timeline"))
    context.variables = connection_variables(call)
    try:
        server = PageServer(port, partial(start_action, context))
    except OSError as error:
        raise Exit(ERROR, f"cannot serve the page: {error.strerror}") from None
    asyncio.run(_serve(server, call))


def _refusing[**P, T](read: Callable[P, T]) -> Callable[P, T]:
    """Return a reader of the archive that raises Refused for the page, instead of Exit."""

    def wrapped(*args: P.args, **kwargs: P.kwargs) -> T:
        try:
            return read(*args, **kwargs)
        except Exit as error:
            raise explore.Refused(error.message) from None

    return wrapped


def _check_connection(client: Client, monitor: explore.Monitor) -> None:
    """Report a wrong endpoint, certificate or password in the terminal, where the user can correct it."""
    try:
        client.range(b"\0", serializable=True, count_only=True)  # needs no quorum
    except PermissionDenied:
        pass  # the cluster knows the user
    except EtcdError as error:
        # A login does need a quorum. If a member responds, the page can show the outage.
        if not (isinstance(error, Unavailable) and any(seen.status for seen in monitor.glance().endpoints)):
            raise Exit(ERROR, error.message) from None


async def _serve(server: PageServer, call: Invocation) -> None:
    interrupted = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, interrupted.set)
    server.start()
    mode = (
        "The page can change the cluster."
        if call.on("write")
        else "The page only reads; --write allows changes."
    )
    print(f"Open {server.address}\nThe address works once. {mode} Ctrl-C quits.", flush=True)
    files = ExitStack()
    has_desktop = sys.platform == "darwin" or any(os.environ.get(name) for name in DESKTOP_VARIABLES)
    if has_desktop and not call.on("no-browser"):
        with suppress(OSError):  # the printed address is still there
            page = files.enter_context(_redirection(server.address))
            threading.Thread(target=webbrowser.open, args=(page,), daemon=True).start()
    await interrupted.wait()
    files.close()
    os._exit(0)  # nothing needs saving, and a worker thread may wait for the cluster for minutes


@contextmanager
def _redirection(address: str) -> Iterator[str]:
    """Yield the URL of a private file that leads to `address`. All users can see a browser's arguments."""
    with NamedTemporaryFile("w", prefix="etcdctl-ui-", suffix=".html") as file:
        file.write(f'<!doctype html><meta http-equiv="refresh" content="0; url={address}">\n')
        file.flush()
        yield Path(file.name).as_uri()
