"""Logs a connection that was rejected during its handshake, as etcd's embed/config_logging.go does.

A connection that closes without sending anything, such as a port check, is logged at debug level.
"""

from __future__ import annotations

from pyetcd.base.logs import Log


def log_rejected(log: Log, endpoint: str, told: bytes) -> None:
    """Log the payload `told` of the wire's REJECTED event. `endpoint` is "client" or "peer"."""
    address, server_name, addresses, names, error = told.decode(errors="replace").split("\0", 4)
    fields: dict[str, object] = {"remote-addr": address, "server-name": server_name}
    if addresses or names:
        fields["ip-addresses"] = addresses.split(",") if addresses else []
        fields["dns-names"] = names.split(",") if names else []
    fields["error"] = error
    tell = log.debug if error == "EOF" else log.warn
    tell(f"rejected connection on {endpoint} endpoint", fields)
