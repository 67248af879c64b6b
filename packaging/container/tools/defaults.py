"""Chooses the data directory and the client listen URLs where the settings name none."""

import os
import shlex
import sys
from collections.abc import Sequence
from ipaddress import ip_address
from pathlib import Path

from settings import read_settings

from pyetcd.config.server_config import ServerConfig, TlsConfig
from pyetcd.net.urls import Url

TLS_FLAGS_OF_ALL_PORTS = {"cipher-suites", "tls-min-version", "tls-max-version"}
# While the autopilot heals a member, its data directory has only the last two.
DATA_DIR_ENTRIES = ("member/", "member.aside-*", "seen-cluster")
ONLY_LOCAL = (
    "etcd: clients are served only on localhost, which a published port does not reach. "
    "To serve others, set --listen-client-urls, for example to http://0.0.0.0:2379."
)


def print_exports(volume: Path, arguments: Sequence[str]) -> None:
    """Print the defaults as shell commands. Exit with a message if it is unclear which data is meant."""
    settings = read_settings(arguments, os.environ)
    if settings is None:
        return
    config = settings.config
    if settings.file:
        if not config.data_dir and _data_dir(volume, config.name) == volume:
            sys.exit(f"etcd: found data in {volume}. Add 'data-dir: {volume}' to {settings.file}.")
        return
    if "data-dir" not in config.explicit:
        _export("ETCD_DATA_DIR", str(_data_dir(volume, config.name)))
    if "advertise-client-urls" in config.explicit and "listen-client-urls" not in config.explicit:
        urls = _listen_urls(config)
        if urls:
            _export("ETCD_LISTEN_CLIENT_URLS", ",".join(urls))
        if not any("//0.0.0.0:" in url for url in urls):
            print(ONLY_LOCAL, file=sys.stderr)


def _export(name: str, value: str) -> None:
    print(f"export {name}={shlex.quote(value)}")


def _data_dir(volume: Path, name: str) -> Path:
    """Return etcd's NAME.etcd, or the volume itself if the image of 0.1.0 or 0.2.0 has written there."""
    parent = Path.cwd() if any(Path.cwd().glob("*.etcd/")) else volume
    found = [path for pattern in DATA_DIR_ENTRIES for path in volume.glob(pattern)]
    if not found:
        return parent / f"{name}.etcd"
    others = sorted(map(str, parent.glob("*.etcd/")))
    if others:
        choices = " or ".join(f"--data-dir={each}" for each in (volume, *others))
        sys.exit(
            f"etcd: found data both in {found[0]} and in {', '.join(others)}. "
            f"Choose with {choices}, or with data-dir in the configuration file if you use one."
        )
    return volume


def _listen_urls(config: ServerConfig) -> list[str]:
    """Return URLs for each advertised port that the member can serve safely.

    A port gets all addresses only if it is advertised under another host than the loopback.
    """
    scheme = "https" if _has_tls_setting(config) else "http"
    if scheme == "https" and config.client_tls.is_empty and not config.client_tls.auto_tls:
        return []
    urls = [url for url in config.advertise_client_urls if url.scheme == scheme]
    other_listeners = config.listen_peer_urls + config.listen_client_http_urls + config.listen_metrics_urls
    taken = {url.port for url in other_listeners}
    public = {url.port for url in urls if not _is_loopback(url.hostname)}
    addresses = {url.port: _bindable(url) for url in urls} | {port: f"0.0.0.0:{port}" for port in public}
    return [f"{scheme}://{addresses[port]}" for port in sorted(addresses.keys() - taken)]


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host.lower().rstrip(".").rpartition(".")[2] == "localhost" or host == "localhost.localdomain"


def _bindable(url: Url) -> str:
    """Return the URL's host and port, but `localhost` for any name. A member listens on no other name."""
    try:
        ip_address(url.hostname)
    except ValueError:
        return f"localhost:{url.port}"
    return url.host


def _has_tls_setting(config: ServerConfig) -> bool:
    return (
        config.client_tls != TlsConfig()
        or config.peer_tls != TlsConfig()
        or any(flag in config.explicit for flag in TLS_FLAGS_OF_ALL_PORTS)
        or any(url.is_secure for url in config.advertise_client_urls)
    )
