"""Tells by a call's headers which client has sent it, and so what that client can cope with."""

from __future__ import annotations

from enum import Flag, auto
from typing import Final

from pyetcd._native import Meta
from pyetcd.base.runtime.call_ids import is_local
from pyetcd.proto.errors import UNAVAILABLE, EtcdError
from pyetcd.proto.retries import TURNED_AWAY


class Client(Flag):
    GO = auto()  # etcd's clientv3
    OURS = auto()
    GO_STUB = auto()  # grpc-go without clientv3
    GO_PROXY = auto()  # etcd's gRPC proxy; only its watchers tell it from a stub
    JETCD = auto()  # it makes three attempts of a read
    RECONNECTING = auto()  # gRPC's C core and Node's etcd3, which survive a GOAWAY
    UNKNOWN = auto()


REPEATING: Final = Client.GO | Client.OURS  # they repeat even a write that is turned away
MATCHING_LEASES: Final = Client.GO | Client.OURS | Client.JETCD  # by the ID in a renewal's answer


def turned_away() -> EtcdError:
    return EtcdError(UNAVAILABLE, TURNED_AWAY)


def classify(meta: Meta, call: int = 0) -> Client:
    """Return the client of a call. That of the JSON gateway is unknown."""
    agent = meta.header("user-agent") or ""
    is_etcd_client = meta.header("client-api-version") is not None
    if is_local(call):
        return Client.UNKNOWN
    if "grpc-go/" in agent:
        return Client.GO if is_etcd_client else Client.GO_STUB
    if agent.startswith("grpc-pyetcd/") and is_etcd_client:
        return Client.OURS
    if "grpc-java-" in agent:
        return Client.JETCD
    return Client.RECONNECTING if "grpc-c/" in agent or "grpc-node-js/" in agent else Client.UNKNOWN
