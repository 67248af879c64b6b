"""Warns at start-up about settings that are accepted but only make sense in etcd's Go implementation.

A setting at its default value causes no warning. A test checks that docs/compatibility.md has the same list.
"""

from __future__ import annotations

from typing import Final

from pyetcd.base import logs
from pyetcd.config.flag_table import BY_NAME
from pyetcd.config.server_config import ServerConfig

_OWN_MEMBER: Final = "the JSON gateway needs no certificate to call its own member"

# Flag, and why nothing changes.
FLAGS: Final[dict[str, str]] = {
    "backend-bbolt-freelist-type": "there is one kind of freelist",
    "client-cert-file": _OWN_MEMBER,
    "client-key-file": _OWN_MEMBER,
    "discovery-keepalive-timeout": "discovery leaves a silent endpoint once another one responds",
}

# Feature gate, and why nothing changes.
GATES: Final[dict[str, str]] = {
    "FastLeaseKeepAlive": "no renewal waits for all committed entries",
    "TxnModeWriteWithSharedBuffer": "there is one way to read in a transaction",
}

_DEFAULTS: Final = ServerConfig()

_log = logs.get("etcdmain")


def warn_of_no_effect(config: ServerConfig) -> None:
    """Log one line for each such setting that differs from its default."""
    for name, why in FLAGS.items():
        field = BY_NAME[name].field
        if name in config.explicit and _value(config, field) != _value(_DEFAULTS, field):
            _warn(f"--{name}", why)
    for name, why in GATES.items():
        if config.feature(name) != _DEFAULTS.feature(name):
            _warn(f"--feature-gates={name}", why)


def _warn(flag: str, why: str) -> None:
    _log.warn("setting is accepted but has no effect in pyetcd", {"flag": flag, "reason": why})


def _value(config: ServerConfig, path: str) -> object:
    part: object = config
    for name in path.split("."):
        part = getattr(part, name)
    return part
