"""Parses etcd's URLs: `http://host:port`, `https://host:port`, `unix://path`, `unixs://path`.

Such a URL is only a scheme and an address to listen on or dial. The accepted forms, the canonical text and
the error messages are etcd's (client/pkg/types/urls.go over Go's net/url), because scripts may match them.
For a Unix socket, host and path together name the file. Without a leading slash, it is relative to the
working directory.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import unquote

from pyetcd.base.gotext import quote
from pyetcd.net.passwords import without_passwords


class UrlError(ValueError):
    """A URL, or a list of them, that etcd would refuse; the text is etcd's."""


class Url(NamedTuple):
    """One URL. `text` is canonical, and `host` includes the port. Only Unix sockets have a `path`."""

    text: str
    scheme: str
    host: str
    path: str

    def __str__(self) -> str:
        return self.text

    @property
    def is_unix(self) -> bool:
        return self.scheme in ("unix", "unixs")

    @property
    def is_secure(self) -> bool:
        return self.scheme in ("https", "unixs")

    @property
    def socket_path(self) -> str:
        """The file name of a Unix socket."""
        assert self.is_unix, self.text
        return self.host + self.path

    @property
    def hostname(self) -> str:
        """Host without port and without the brackets of IPv6."""
        return split_host_port(self.host)[0] if not self.is_unix else self.host

    @property
    def port(self) -> str:
        """The port as given: digits, or empty."""
        return split_host_port(self.host)[1] if not self.is_unix else ""


def parse_urls(texts: Iterable[str]) -> tuple[Url, ...]:
    """Parse URLs and sort them by text, like etcd. Raise UrlError if one is invalid."""
    urls = [parse_url(text) for text in texts]
    if not urls:
        raise UrlError("no valid URLs given")
    return tuple(sorted(urls, key=lambda url: url.text))


@lru_cache(maxsize=256)
def parse_url(text: str) -> Url:
    """Parse one URL. Raise UrlError if it is invalid."""
    text = text.strip()
    url = _split(text)
    if url.scheme in ("http", "https"):
        try:
            split_host_port(url.host)
        except UrlError:
            raise UrlError(
                f'URL address does not have the form "host:port": {without_passwords(text)}'
            ) from None
        if url.path:
            raise UrlError(f"URL must not contain a path: {without_passwords(text)}")
    elif not url.is_unix:
        raise UrlError(f"URL scheme must be http, https, unix, or unixs: {without_passwords(text)}")
    return url


def join_urls(urls: Iterable[Url]) -> str:
    """The comma-separated form in which lists of URLs appear in flags and log lines."""
    return ",".join(url.text for url in urls)


def parse_cluster(text: str) -> Mapping[str, tuple[Url, ...]]:
    """Parse `--initial-cluster` (`name=url,name=url2,other=url3`) into URLs by name, in the given order."""
    found: dict[str, list[str]] = {}
    for pair in text.split(","):
        if pair:
            name, _, url = pair.partition("=")
            found.setdefault(name, []).append(url)
    return {name: parse_urls(urls) for name, urls in found.items()}


def cluster_text(cluster: Mapping[str, Iterable[Url]]) -> str:
    """The canonical text of a parsed `--initial-cluster`, pairs sorted."""
    return ",".join(sorted(f"{name}={url.text}" for name, urls in cluster.items() for url in urls))


def join_host_port(host: str, port: int | str) -> str:
    """Join host and port; the inverse of `split_host_port`."""
    return f"[{host}]:{port}" if ":" in host or "%" in host else f"{host}:{port}"


def split_host_port(host: str) -> tuple[str, str]:
    """Split `host:port` or `[v6]:port` like Go's net.SplitHostPort, or raise UrlError. Parts may be empty."""
    colon = host.rfind(":")
    if colon < 0:
        raise UrlError(f"address {host}: missing port in address")
    if host.startswith("["):
        end = host.find("]")
        if end < 0:
            raise UrlError(f"address {host}: missing ']' in address")
        if end + 1 == len(host):
            raise UrlError(f"address {host}: missing port in address")
        if end + 1 != colon:
            why = "too many colons in address" if host[end + 1] == ":" else "missing port in address"
            raise UrlError(f"address {host}: {why}")
        return host[1:end], host[colon + 1 :]
    name = host[:colon]
    if ":" in name:
        raise UrlError(f"address {host}: too many colons in address")
    return name, host[colon + 1 :]


def port_number(port: str) -> int:
    """Return the number of a port or of a service's name, or raise UrlError. An empty port is 0, as in Go."""
    if not port:
        return 0
    if port.isascii() and port.isdigit():
        if int(port) > 65535:
            raise UrlError(f"address {port}: invalid port")
        return int(port)
    import socket

    try:
        return socket.getservbyname(port.lower(), "tcp")
    except OSError, ValueError:
        raise UrlError(f"lookup tcp/{port}: unknown port") from None


def check_bindable(urls: Iterable[Url]) -> None:
    """Raise UrlError unless each host is an IP address or `localhost`. A name could resolve to anything."""
    for url in urls:
        if url.is_unix:
            continue
        name, _ = split_host_port(url.host)
        if name != "localhost" and not is_ip(name):
            raise UrlError(f"expected IP in URL for binding ({url.text})")


def check_has_host(urls: Iterable[Url]) -> None:
    """Raise UrlError if an advertised URL has no host for others to dial."""
    for url in urls:
        if not url.is_unix and split_host_port(url.host)[0] == "":
            raise UrlError(f"unexpected empty host ({url.text})")


def is_ip(name: str) -> bool:
    """Return whether a host is an IP address without brackets or a zone."""
    if "%" in name:
        return False
    try:
        ipaddress.ip_address(name)
    except ValueError:
        return False
    return True


_PARTS = re.compile(r"([A-Za-z][A-Za-z0-9+.-]*):(//([^/?#]*))?([^?#]*)(.*)", re.DOTALL)
_CONTROL = re.compile(r"[\x00-\x1f\x7f]")
_BAD_ESCAPE = re.compile(r"%(?![0-9A-Fa-f]{2})")
_NOT_IN_HOST = re.compile(r"[ \\^`{|}#?]")
_PORT = re.compile(r":[0-9]*")


def _split(text: str) -> Url:
    """Split a URL like Go's url.Parse, with the same errors, for the forms that matter here."""
    refuse = f"parse {quote(without_passwords(text))}: "
    if _CONTROL.search(text):
        raise UrlError(refuse + "net/url: invalid control character in URL")
    parts = _PARTS.fullmatch(text)
    if parts is None:
        if text.startswith(":"):
            raise UrlError(refuse + "missing protocol scheme")
        if ":" in text and "/" not in text.partition(":")[0]:
            raise UrlError(refuse + "first path segment in URL cannot contain colon")
        return Url(text, "", "", text)
    scheme, slashes, authority, path, tail = parts.groups()
    scheme = scheme.lower()
    if slashes is None and not path.startswith("/"):
        return Url(f"{scheme}:{path}{tail}", scheme, "", "")  # opaque to Go: no host, no path
    host = (authority or "").rpartition("@")[2]
    bad = _BAD_ESCAPE.search(host + path)
    if bad is not None:
        escape = quote((host + path)[bad.start() : bad.start() + 3])
        raise UrlError(f"{refuse}invalid URL escape {escape}")
    odd = _NOT_IN_HOST.search(host)
    if odd is not None:
        raise UrlError(f'{refuse}invalid character "{odd.group()}" in host name')
    if host.startswith("[") and "]" not in host:
        raise UrlError(refuse + "missing ']' in host")
    after = host.partition("]")[2] if host.startswith("[") else host[host.find(":") :]
    if ":" in host and after and _PORT.fullmatch(after) is None:
        if "@" not in (authority or "") and without_passwords(text) != text:
            after = ":***"  # a password's beginning, up to a "/", "?" or "#"
        raise UrlError(f"{refuse}invalid port {quote(after)} after host")
    if host.startswith("["):
        host = host.replace("%25", "%", 1)  # a URL escapes the sign before an IPv6 zone
    return Url(f"{scheme}:{slashes or '//'}{path}{tail}", scheme, host, unquote(path))
