"""Provides ports, command lines and clients to `embed` and `testing`. It must stay cheap to import."""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping
from os import PathLike
from typing import TYPE_CHECKING, Final, Unpack

if TYPE_CHECKING:
    from pyetcd.client.aio.client import AsyncClient
    from pyetcd.client.blocking.client import Client
    from pyetcd.client.config import Options

Setting = str | int | float | bool | PathLike[str] | list[str] | tuple[str, ...] | None

PORT_TAKEN: Final = "address already in use"  # part of the server's error message
PORTS_TRIED_MAX: Final = 5
_PATH_ENDINGS: Final = ("_dir", "_file", "_path", "discovery_cert", "discovery_key", "discovery_cacert")
_TLS_FLAGS: Final = ("cert_file", "key_file", "trusted_ca_file", "client_cert_auth", "auto_tls")
_NAMED_OUTPUTS: Final = ("default", "stdout", "stderr", "systemd/journal")


def free_port() -> int:
    """Return a port that is free on 127.0.0.1 now. Another process may take it before the caller does."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port


def anchored(path: str | PathLike[str]) -> str:
    """Return a path that still means the same after `os.chdir`."""
    text = os.fspath(path)
    return text if not text or os.path.isabs(text) else os.path.join(os.getcwd(), text)


def _anchored_setting(name: str, value: Setting) -> Setting:
    if isinstance(value, bool):  # no path, so that `archive=False` is refused
        return value
    if name.endswith(_PATH_ENDINGS) or (name == "archive" and "://" not in _text(value)):
        return anchored(_text(value))
    if name == "log_outputs":
        outputs = _text(value).split(",")
        return ",".join(output if output in _NAMED_OUTPUTS else anchored(output) for output in outputs)
    return _text(value)


class Addressed:
    """The listen URLs of a member: those in its flags, or free ports on 127.0.0.1."""

    def __init__(self, flags: Mapping[str, Setting]) -> None:
        self._flags: Final = {
            name: _anchored_setting(name, value) for name, value in flags.items() if value is not None
        }
        self._choose_ports()

    def _choose_ports(self) -> None:
        """Pick the ports. Call it again if another process took one first."""
        client, peer = self._free_port(), self._free_port()
        self.client_url = str(
            self._flags.get("listen_client_urls", f"{self._scheme('')}://127.0.0.1:{client}")
        )
        self.peer_url = str(
            self._flags.get("listen_peer_urls", f"{self._scheme('peer_')}://127.0.0.1:{peer}")
        )

    def _scheme(self, side: str) -> str:
        """Return `https` if a flag asks for TLS on that side, because an `http` URL would switch it off."""
        values = [self._flags.get(side + name, "") for name in _TLS_FLAGS]
        return "https" if any(value and value != "false" for value in values) else "http"

    def _free_port(self) -> int:
        return free_port()

    @property
    def endpoint(self) -> str:
        """Host and port of the first client URL, as most clients want it."""
        return self.client_url.split(",")[0].partition("://")[2]

    def client(self, **options: Unpack[Options]) -> Client:
        """Return a new client of this member, for `with`. The options are those of `pyetcd.connect`."""
        from pyetcd.client.blocking.client import connect

        return connect(self.client_url.split(",")[0], **options)

    def async_client(self, **options: Unpack[Options]) -> AsyncClient:
        """Return a new asyncio client of this member, for `async with`."""
        from pyetcd.client.aio.client import connect_async

        return connect_async(self.client_url.split(",")[0], **options)


def command_line(settings: Mapping[str, Setting]) -> list[str]:
    """Turn settings, named with underscores for dashes, into flags. None stands for the default."""
    given = {name: value for name, value in settings.items() if value is not None}
    return [f"--{name.replace('_', '-')}={_text(value)}" for name, value in given.items()]


def _text(value: Setting) -> str:
    if isinstance(value, list | tuple):
        return ",".join(map(str, value))
    return str(value).lower() if isinstance(value, bool) else str(value)
