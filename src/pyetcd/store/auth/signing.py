"""Signs and verifies tokens with the RFC 7518 algorithms that etcd supports, using PEM keys.

PyJWT's algorithms make and check the signatures. Its rules for keys are not used, because it refuses or warns
about keys that etcd accepts: HS takes any bytes as the shared secret, and ES takes a key on the wrong curve
until it is used.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey, EllipticCurvePublicKey
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey
from cryptography.hazmat.primitives.asymmetric.padding import MGF1, PSS
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPrivateKey, RSAPublicKey
from cryptography.x509 import load_pem_x509_certificate
from jwt.algorithms import RSAPSSAlgorithm, get_default_algorithms

from pyetcd.store.auth.tokens import BadTokenOptions
from pyetcd.store.storage.pem import plain_pem

MISSING_KEY: Final = "auth: missing key data"
KEY_MISMATCH: Final = "auth: public and private keys don't match"
NOT_PEM: Final = "invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key"
PEM: Final = b"-----BEGIN "

METHODS: Final = (
    "EdDSA",
    *(f"{kind}{size}" for kind in ("RS", "PS", "ES", "HS") for size in (256, 384, 512)),
)
_CURVE_BITS: Final = {"ES256": 256, "ES384": 384, "ES512": 521}
_MISMATCHES: Final = {
    "RS": "crypto/rsa: verification error",
    "PS": "crypto/rsa: verification error",
    "ES": "crypto/ecdsa: verification error",
    "Ed": "ed25519: verification error",
    "HS": "signature is invalid",
}

type PrivateKey = RSAPrivateKey | EllipticCurvePrivateKey | Ed25519PrivateKey
type PublicKey = RSAPublicKey | EllipticCurvePublicKey | Ed25519PublicKey
_KINDS: Final[Mapping[str, tuple[str, type[PrivateKey], type[PublicKey]]]] = {
    "RS": ("RSA", RSAPrivateKey, RSAPublicKey),
    "PS": ("RSA", RSAPrivateKey, RSAPublicKey),
    "ES": ("ECDSA", EllipticCurvePrivateKey, EllipticCurvePublicKey),
    "Ed": ("Ed25519", Ed25519PrivateKey, Ed25519PublicKey),
}


class CannotSign(Exception):
    """The key cannot sign with this method. The message is that of etcd's JWT library."""


class Signer:
    """One method with its keys. `mismatch` is the message of etcd's JWT library for a wrong signature."""

    def __init__(self, method: str, private: PrivateKey | bytes | None, public: PublicKey | bytes) -> None:
        self.mismatch = _MISMATCHES[method[:2]]
        self.verifies_only = private is None
        self._algorithm = get_default_algorithms()[method]
        self._private = private
        self._public = public
        self._wrong_curve = (
            isinstance(public, EllipticCurvePublicKey) and public.key_size != _CURVE_BITS[method]
        )

    def sign(self, data: bytes) -> bytes:
        """Return the signature, or raise CannotSign."""
        assert self._private is not None, "asked of one that verifies only"
        if self._wrong_curve:
            raise CannotSign("key is invalid")
        try:
            return self._algorithm.sign(data, self._private)
        except ValueError as error:  # an RSA key too short for the digest
            raise CannotSign(str(error)) from None

    def verify(self, data: bytes, signature: bytes) -> bool:
        if isinstance(self._algorithm, RSAPSSAlgorithm) and isinstance(self._public, RSAPublicKey):
            digest = self._algorithm.hash_alg()
            try:  # etcd accepts a salt of any length, and PyJWT only one as long as the digest
                self._public.verify(signature, data, PSS(MGF1(digest), PSS.AUTO), digest)
            except InvalidSignature:
                return False
            return True
        return not self._wrong_curve and self._algorithm.verify(data, self._public, signature)


def signer(method: str, private: bytes, public: bytes) -> Signer:
    """Return the signer for one of METHODS, or raise BadTokenOptions.

    Keys are in PEM, and `public` may be a certificate. For HS, `private` is the shared secret.
    """
    if method.startswith("HS"):
        if not private:
            raise BadTokenOptions(MISSING_KEY)
        return Signer(method, private, private)
    name, private_kind, public_kind = _KINDS[method[:2]]
    signing = _private_key(private, private_kind, name) if private else None
    given = _public_key(public, public_kind, name) if public else None
    verifying = given if signing is None else signing.public_key()
    if verifying is None:
        raise BadTokenOptions(MISSING_KEY)
    if given is not None and given != verifying:
        raise BadTokenOptions(KEY_MISMATCH)
    return Signer(method, signing, verifying)


def _private_key(file: bytes, kind: type[PrivateKey], name: str) -> PrivateKey:
    data = plain_pem(file)
    if PEM not in data:
        raise BadTokenOptions(NOT_PEM)
    try:
        key = serialization.load_pem_private_key(data, None)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise BadTokenOptions(f"invalid key: {error}") from None
    if not isinstance(key, kind):
        raise BadTokenOptions(f"key is not a valid {name} private key")
    return key


def _public_key(file: bytes, kind: type[PublicKey], name: str) -> PublicKey:
    data = plain_pem(file)
    if PEM not in data:
        raise BadTokenOptions(NOT_PEM)
    try:
        if PEM + b"CERTIFICATE-----" in data:
            key: object = load_pem_x509_certificate(data).public_key()
        else:
            key = serialization.load_pem_public_key(data)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise BadTokenOptions(f"invalid key: {error}") from None
    if not isinstance(key, kind):
        raise BadTokenOptions(f"key is not a valid {name} public key")
    return key
