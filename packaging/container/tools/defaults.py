"""Chooses the data directory and the client listen URLs where the settings name none."""

import os
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path

from settings import read_settings

from pyetcd.config.server_config import ServerConfig, TlsConfig

TLS_FLAGS_OF_ALL_PORTS = {"cipher-suites", "tls-min-version", "tls-max-version"}
# While the autopilot heals a member, its data directory has only the last two.
DATA_DIR_ENTRIES = ("member/", "member.aside-*", "seen-cluster")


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
        else:
            print("etcd: clients are served only on localhost; see --listen-client-urls.", file=sys.stderr)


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
    """Return a URL on all addresses for each advertised port that the member can serve safely."""
    scheme = "https" if _has_tls_setting(config) else "http"
    if scheme == "https" and not _can_serve_as_asked(config.client_tls):
        return []
    advertised = {url.port for url in config.advertise_client_urls if url.scheme == scheme}
    other_listeners = config.listen_peer_urls + config.listen_client_http_urls + config.listen_metrics_urls
    taken = {url.port for url in other_listeners}
    return [f"{scheme}://0.0.0.0:{port}" for port in sorted(advertised - taken)]


def _can_serve_as_asked(tls: TlsConfig) -> bool:
    """Return whether an https port would honour these settings. With --auto-tls, etcd checks no client."""
    return not tls.is_empty or tls == TlsConfig(auto_tls=True)


def _has_tls_setting(config: ServerConfig) -> bool:
    return (
        config.client_tls != TlsConfig()
        or config.peer_tls != TlsConfig()
        or any(flag in config.explicit for flag in TLS_FLAGS_OF_ALL_PORTS)
        or any(url.is_secure for url in config.advertise_client_urls)
    )
