"""Reads a registry as `/metrics` does."""

from pyetcd.base.metrics import Registry


def exposed(registry: Registry) -> bytes:
    return b"".join(registry.parts())
