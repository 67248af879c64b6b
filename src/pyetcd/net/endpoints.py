"""Parses client endpoints: `host:port`, `http(s)://…`, `unix(s):path`, `unix(s)://path`.

A malformed endpoint does not raise. A client dials it like any other and reports the failure when it times
out. `Target.problem` holds the message that Go's dialler would give.
"""

from __future__ import annotations

from typing import Final

TLS_NEVER: Final = "never"
TLS_ALWAYS: Final = "always"
TLS_AS_CONFIGURED: Final = "as configured"


class Target:
    """A parsed endpoint.

    A Channel dials `address` and sends `authority` as the host. `name` is the endpoint without its scheme.
    """

    __slots__ = ("address", "authority", "endpoint", "name", "problem", "tls")

    def __init__(self, endpoint: str) -> None:
        self.endpoint = endpoint
        self.tls = TLS_AS_CONFIGURED
        self.problem = ""
        scheme, separator, rest = endpoint.partition(":")
        if separator and scheme in ("unix", "unixs"):
            path = self.name = rest.removeprefix("//")
            if "%" in path and path.startswith("/"):
                from urllib.parse import unquote  # importing it slows the start of etcdctl

                path = unquote(path)
            self.address = f"unix:{path}"
            self.authority = _authority(path.rstrip("/").rpartition("/")[2])
            if scheme == "unixs":
                self.tls = TLS_ALWAYS
            return
        self.name = rest[2:] if rest.startswith("//") else endpoint
        if rest.startswith("//") and scheme.lower() in ("http", "https"):
            self.tls = TLS_ALWAYS if scheme.lower() == "https" else TLS_NEVER
            host = self.name.partition("/")[0].partition("?")[0].partition("#")[0].rpartition("@")[2]
        else:
            host = endpoint
        host = _with_port_number(host.replace("%25", "%", 1))  # a URL escapes the sign before an IPv6 zone
        self.problem = _problem(host)
        # Go treats an empty host as localhost.
        self.address = f"localhost{host}" if host.startswith(":") else host
        self.authority = self.address if host.startswith(":") else host

    def speaks_tls(self, configured: bool) -> bool:
        """Whether to use TLS for this endpoint. `configured` says whether the client has TLS settings."""
        return self.tls == TLS_ALWAYS or (configured and self.tls != TLS_NEVER)

    @property
    def server_name(self) -> str:
        """The name a certificate must be for: the authority without its port."""
        host, _, port = self.authority.rpartition(":")
        name = host if host and port.isdigit() else self.authority
        return name.removeprefix("[").removesuffix("]")


def _authority(file_name: str) -> str:
    """Return the name of a socket's file if it can serve as a host and port, or else `localhost`."""
    is_plain = file_name.isascii() and all(each.isalnum() or each in "-._~:" for each in file_name)
    return file_name if file_name and is_plain and file_name.count(":") <= 1 else "localhost"


def _with_port_number(host: str) -> str:
    """Replace a known service's name by its port, as in `example.com:https`."""
    name, colon, port = host.rpartition(":")
    if not colon or not port[:1].isalpha():
        return host
    from pyetcd.net.urls import UrlError, port_number  # importing it slows the start of etcdctl

    try:
        return f"{name}:{port_number(port)}"
    except UrlError:
        return host


def _problem(host: str) -> str:
    """Return the error of Go's net.Dial if `host` is not a valid `host:port`, otherwise an empty string."""
    if not host:
        return "dial tcp: missing address"
    name, colon, port = host.rpartition(":")
    if not colon or host.endswith("]"):
        return f"dial tcp: address {host}: missing port in address"
    if ":" in name and not (name.startswith("[") and name.endswith("]")):
        return f"dial tcp: address {host}: too many colons in address"
    if not port.isdigit():
        refused = f"dial tcp {host}0: connect: connection refused"
        return f"dial tcp: lookup tcp/{port}: unknown port" if port else refused
    return f"dial tcp: address {port}: invalid port" if int(port) > 65535 else ""
