"""The options of `connect`, and their equivalents among etcdctl's environment variables."""

import os
from collections.abc import Awaitable, Callable, Sequence
from typing import TypedDict, cast

from pyetcd._native import ClientTls, plain_pem
from pyetcd.client.arguments import Data, to_bytes, to_seconds
from pyetcd.client.errors import Unavailable
from pyetcd.net.dialing import AROUND_TOKEN, Tls, split_user
from pyetcd.net.endpoints import TLS_NEVER, Target
from pyetcd.proto.retries import UNAVAILABLE

DEFAULT_ENDPOINT = "127.0.0.1:2379"
PEM_BYTES_MAX = 16 << 20

Pem = str | os.PathLike[str] | bytes


class Options(TypedDict, total=False):
    """The keyword arguments of `connect` and `connect_async`. None stands for the default."""

    user: str | None
    """A user name, or `name:password`. The client logs in, and renews its token when necessary."""
    password: str | Callable[[], str | Awaitable[str]] | None
    """The password, or a function that returns it for each login. With asyncio, that may be `async`."""
    token: str | None
    """A token that was issued elsewhere. It replaces user and password, and cannot be renewed."""
    cacert: Pem | None
    """The trusted authorities, as a path or as PEM bytes. The default is the system's."""
    cert: Pem | None
    """The client certificate, as a path or as PEM bytes."""
    key: Pem | None
    """The private key of `cert`, as a path or as PEM bytes."""
    tls: bool | None
    """Use TLS for endpoints without a scheme. Every other TLS option implies this."""
    server_name: str | None
    """The name that the server's certificate must have. The default is the endpoint's host."""
    insecure_skip_tls_verify: bool | None
    """Accept any certificate of the server."""
    discovery_srv: str | None
    """A domain whose SRV records list the endpoints."""
    discovery_srv_name: str | None
    """A suffix of the service's name in those records."""
    insecure_discovery: bool | None
    """If False, use only discovered HTTPS endpoints whose certificates name the domain."""
    timeout: float | None
    """Seconds for one call, including its retries. The default is 10."""
    dial_timeout: float | None
    """Seconds for one attempt to connect. The default is 5."""
    failover_timeout: float | None
    """Seconds of silence after which the client leaves a member for one that responds (0.75)."""
    namespace: Data | None
    """A prefix that the client adds to every key that it sends, and removes from those that it returns."""
    auto_sync_interval: float | None
    """Seconds between updates of the endpoints from the cluster's member list. By default there are none."""


def _duration(text: str) -> float:
    from pyetcd.base.gotext import parse_duration_ns

    return parse_duration_ns(text) / 1e9


def _switch(text: str) -> bool:
    from pyetcd.base.gotext import parse_bool

    return parse_bool(text)


# Each variable's option and parser.
_VARIABLES: dict[str, tuple[str, Callable[[str], object]]] = {
    "ETCDCTL_USER": ("user", str),
    "ETCDCTL_PASSWORD": ("password", str),
    "ETCDCTL_AUTH_JWT_TOKEN": ("token", str),
    "ETCDCTL_CACERT": ("cacert", str),
    "ETCDCTL_CERT": ("cert", str),
    "ETCDCTL_KEY": ("key", str),
    "ETCDCTL_INSECURE_TRANSPORT": ("tls", lambda text: not _switch(text)),
    "ETCDCTL_INSECURE_SKIP_TLS_VERIFY": ("insecure_skip_tls_verify", _switch),
    "ETCDCTL_DISCOVERY_SRV": ("discovery_srv", str),
    "ETCDCTL_DISCOVERY_SRV_NAME": ("discovery_srv_name", str),
    "ETCDCTL_INSECURE_DISCOVERY": ("insecure_discovery", _switch),
    "ETCDCTL_COMMAND_TIMEOUT": ("timeout", _duration),
    "ETCDCTL_DIAL_TIMEOUT": ("dial_timeout", _duration),
}


class Config:
    """The checked settings of a client.

    The environment counts only if the caller names no cluster, so that its credentials never reach another.
    """

    def __init__(self, endpoints: str | Sequence[str] | None, options: Options) -> None:
        _check(options)
        if endpoints is None and not options.get("discovery_srv"):
            endpoints = os.environ.get("ETCDCTL_ENDPOINTS", "").strip() or DEFAULT_ENDPOINT
            options = merge(_environment(), options)
        if domain := options.get("discovery_srv"):
            endpoints = _discover(domain, options)
            options = options | {"discovery_srv": None}
            if options.get("insecure_discovery") is False:
                options["server_name"] = options.get("server_name") or domain
        self.options = options
        self.targets = self.named_targets = _targets(endpoints or ())  # only `targets` follows the members
        self.user, self.password, self.token = _credentials(options)
        self.timeout = _positive(options.get("timeout"), "timeout", 10.0)
        self.dial_timeout = _positive(options.get("dial_timeout"), "dial_timeout", 5.0)
        self.failover_timeout = _positive(options.get("failover_timeout"), "failover_timeout", 0.75)
        namespace, interval = options.get("namespace"), options.get("auto_sync_interval")
        self.namespace = b"" if namespace is None else to_bytes(namespace, "namespace")
        self.auto_sync_interval = 0.0 if interval is None else to_seconds(interval, "auto_sync_interval")
        self.tls = _load_tls(options)
        self.detour: Target | None = None

    @property
    def member_options(self) -> Options:
        """The options for a client that must stay with the endpoints that it is given."""
        return self.options | {"auto_sync_interval": None}

    def divert(self, endpoint: str | None) -> None:
        """Make all new connections to `endpoint`, until a call with None. This is for `pyetcd.testing`."""
        self.detour = None if endpoint is None else Target(endpoint)

    def reload_tls(self) -> Tls | None:
        """Read the certificate files again. While they are being replaced, keep the previous settings."""
        try:
            self.tls = _load_tls(self.options)
        except OSError, ValueError:
            pass
        return self.tls


def _check(options: Options) -> None:
    """Refuse unknown names and wrong types. As a switch, the text "false" would count as true."""
    types = Options.__annotations__
    for name, value in options.items():
        if name not in types:
            raise TypeError(f"unknown option {name!r}: the options are endpoints, {', '.join(types)}")
        for kind in (bool, str):
            if types[name] == kind | None and not isinstance(value, types[name]):
                raise TypeError(f"{name} must be a {kind.__name__}, not {type(value).__name__}")


def merge(defaults: Options, options: Options) -> Options:
    """Fill in the options that are missing or None. A user never inherits another's password or token."""
    given = {name: value for name, value in options.items() if value is not None}
    if "user" in given:
        defaults = defaults | {"password": None, "token": None}
    return defaults | cast(Options, given)


def _environment() -> Options:
    options: dict[str, object] = {}
    for variable, (name, parse) in _VARIABLES.items():
        text = os.environ.get(variable, "")
        if name not in ("user", "password"):  # a password may end in a blank
            text = text.strip()
        if text:
            try:
                options[name] = parse(text)
            except ValueError as error:
                raise ValueError(f"{variable}: {error}") from None
    return cast(Options, options)


def _discover(domain: str, options: Options) -> list[str]:
    from pyetcd.net import dns

    try:
        found = dns.client_endpoints(domain, options.get("discovery_srv_name") or "")
    except dns.LookupFailed as error:
        raise Unavailable(str(error), UNAVAILABLE) from None
    plain = options.get("insecure_discovery") is not False
    urls = [url for url, _ in found if plain or Target(url).tls != TLS_NEVER]
    if not urls:
        raise Unavailable(f"the SRV records of {domain} list no usable endpoint", UNAVAILABLE)
    return urls


def _targets(endpoints: str | Sequence[str]) -> list[Target]:
    texts = endpoints.split(",") if isinstance(endpoints, str) else list(endpoints)
    if not all(isinstance(text, str) for text in texts):
        raise TypeError(f"endpoints must be strings such as {DEFAULT_ENDPOINT!r}, not {endpoints!r}")
    targets = [Target(text) for text in dict.fromkeys(text.strip(AROUND_TOKEN) for text in texts) if text]
    if not targets:
        raise ValueError("endpoints must not be empty")
    for target in targets:
        if "@" in target.name and not target.address.startswith("unix:"):
            raise ValueError("an endpoint must not contain credentials: pass user and password")
        if target.problem:
            forms = "host:port, http://host:port, https://host:port or unix://path"
            raise ValueError(f"invalid endpoint {target.endpoint!r}: expected {forms}")
    return targets


def _credentials(options: Options) -> tuple[str, str, str]:
    """Return user, password and token. The password is empty if a function provides it."""
    if token := (options.get("token") or "").strip(AROUND_TOKEN):
        return "", "", token
    user, password = options.get("user") or "", options.get("password")
    if password is None or isinstance(password, str):
        user, password = split_user(user, password or "")
    elif not callable(password):
        raise TypeError(f"password must be a str or a function, not {type(password).__name__}")
    if bool(user) != bool(password):
        raise ValueError("user and password must be given together")
    return user, password if isinstance(password, str) else "", ""


def _positive(seconds: float | None, name: str, default: float) -> float:
    if seconds == 0:
        raise ValueError(f"{name} must be more than 0 seconds")
    return default if seconds is None else to_seconds(seconds, name)


def _load_tls(options: Options) -> Tls | None:
    ca = _read_pem(options.get("cacert"), "cacert")
    cert, key = _read_pem(options.get("cert"), "cert"), _read_pem(options.get("key"), "key")
    if (cert is None) != (key is None):
        raise ValueError("cert and key must be given together")
    skip_verify, name = bool(options.get("insecure_skip_tls_verify")), options.get("server_name") or ""
    if not (ca or cert or name or skip_verify or options.get("tls")):
        return None
    ClientTls(ca=ca, cert=cert, key=key, insecure_skip_verify=ca is None)  # raises if they are unusable
    return Tls(ca, cert, key, skip_verify, name)


def _read_pem(source: Pem | None, name: str) -> bytes | None:
    if source is None:
        return None
    if isinstance(source, str) and "-----BEGIN" in source:  # as a path, a key would end up in the error
        source = source.encode()
    if not isinstance(source, bytes):
        name = f"{name} {os.fspath(source)}"
        with open(source, "rb") as file:
            source = file.read(PEM_BYTES_MAX)
    pem = plain_pem(source)
    if b"-----BEGIN" not in pem:
        raise ValueError(f"{name} contains no PEM data")
    return pem
