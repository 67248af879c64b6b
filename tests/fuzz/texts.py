"""Tokens of clients, and the values that `etcdctl get --decode k8s` shows."""

from __future__ import annotations

import json
import random
import time

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from pyetcd.cli.etcdctl.formats import json as output_json
from pyetcd.cli.etcdctl.formats import yaml as output_yaml
from pyetcd.proto.decoding import kubernetes
from pyetcd.store.auth.signed_tokens import signed_tokens
from pyetcd.store.auth.simple_tokens import SimpleTokens
from tests.fuzz.target import Target


def tokens() -> Target:
    """A mutated token is invalid or, if only its padding changed, identifies the same user."""
    key = ec.generate_private_key(ec.SECP256R1())
    secret = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    signed = signed_tokens({"priv-key": "k", "sign-method": "ES256"}, lambda name: secret, time.time)
    simple = SimpleTokens(time.monotonic, random.SystemRandom(), 300)
    signed.enable()
    simple.enable()
    good = signed.assign("alice", 7, "", 9, True)
    plain = simple.assign("alice", 7, simple.prefix(), 9, True)
    none = good.split(".")
    none[0] = "eyJhbGciOiJub25lIn0"  # {"alg":"none"}
    seeds = [good.encode(), plain.encode(), ".".join(none).encode(), b"." * 50]

    def run(data: bytes) -> None:
        token = data.decode("latin-1")
        assert 0 <= simple.index_of(token) <= 1 << 64
        assert simple.caller(token, 7) is None or token == plain
        caller = signed.caller(token, 7)
        if caller is not None:
            assert (caller.name, caller.revision) == ("alice", 7)
            assert token.split(".")[:2] == good.split(".")[:2], "only what the signature does not cover"

    return Target(run, seeds)


def kubernetes_values() -> Target:
    """`etcdctl get --decode k8s` turns any value into an object, or raises NoObject."""
    entry = b"\x0a\x03app\x12\x03web"
    metadata = b"\x0a\x03web\x1a\x07default\x42\x06\x08\x80\xe2\xcf\xaa\x06\x5a\x0a" + entry
    container = b"\x0a\x04main\x12\x05nginx\x1a\x05sleep\x22\x01\x31"
    spec = b"\x12" + bytes([len(container)]) + container + b"\x1a\x06Always\x20\x1e"
    pod = b"\x0a" + bytes([len(metadata)]) + metadata + b"\x12" + bytes([len(spec)]) + spec
    kinds = [b"\x0a\x02v1\x12\x03Pod", b"\x0a\x02v1\x12\x06Secret", b"\x0a\x02v9\x12\x03New"]
    seeds = [
        b"k8s\0\x0a" + bytes([len(kind)]) + kind + b"\x12" + bytes([len(pod)]) + pod + b"\x1a\0\x22\0"
        for kind in kinds
    ]
    seeds += [b'{"apiVersion":"v1","kind":"A","n":[1.50,-3,{"a":null}]}', b"k8s:enc:kms:v2:key:\0\1\2"]

    def run(data: bytes) -> None:
        try:
            shown = kubernetes.decode(data)
        except kubernetes.NoObject:
            return
        json.loads(output_json.dumps(shown))
        output_yaml.document(shown)

    return Target(run, seeds)
