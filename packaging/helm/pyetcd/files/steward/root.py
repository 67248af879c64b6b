"""Connects to members as root, who alone may change the members once authentication is on."""

import os
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from kubernetes import POD

if TYPE_CHECKING:
    from pyetcd import Client

PASSWORD = Path("/run/etcd/root/password")
TLS = Path("/run/etcd/steward-tls")


def connect(pods: Iterable[str]) -> Client:
    import pyetcd  # most stewards never need its memory

    has_certificate = "ETCDCTL_CERT" in os.environ
    return pyetcd.connect(
        [os.environ["STEWARD_ENDPOINT"].replace(POD, pod, 1) for pod in pods],
        user="root" if PASSWORD.exists() else None,
        password=PASSWORD.read_text() if PASSWORD.exists() else None,
        cacert=TLS / "ca.crt" if TLS.exists() else None,
        cert=TLS / "tls.crt" if has_certificate else None,
        key=TLS / "tls.key" if has_certificate else None,
    )
