"""The signers of 0.1.0, one for each family of methods. `size` is "256", "384" or "512"."""

from __future__ import annotations

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey, EllipticCurvePublicKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, RSAPublicKey

from pyetcd.auth.signing import Signer

Hash = hashes.SHA256 | hashes.SHA384 | hashes.SHA512


class Ecdsa(Signer):
    def __init__(
        self, public: EllipticCurvePublicKey, private: EllipticCurvePrivateKey | None, size: str
    ) -> None:
        super().__init__(f"ES{size}", private, public)


class Ed25519(Signer):
    def __init__(self, public: Ed25519PublicKey, private: Ed25519PrivateKey | None) -> None:
        super().__init__("EdDSA", private, public)


class Rsa(Signer):
    def __init__(
        self, public: RSAPublicKey, private: RSAPrivateKey | None, size: str, *, probabilistic: bool
    ) -> None:
        super().__init__(f"PS{size}" if probabilistic else f"RS{size}", private, public)


class Secret(Signer):
    def __init__(self, size: str, secret: bytes) -> None:
        super().__init__(f"HS{size}", secret, secret)
