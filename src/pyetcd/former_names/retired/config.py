"""Properties that `ServerConfig` had in 0.1.0."""

from __future__ import annotations

from pyetcd.config.server_config import ServerConfig


def _backend_path(config: ServerConfig) -> str:
    return f"{config.snap_dir}/db"


def _splits_http(config: ServerConfig) -> bool:
    """Return whether plain HTTP has its own listeners, so that the client URLs serve only gRPC."""
    return bool(config.listen_client_http_urls)


backend_path = property(_backend_path)
splits_http = property(_splits_http)
