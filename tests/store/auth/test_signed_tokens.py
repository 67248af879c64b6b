"""Signed tokens: every method, what is refused, and options that cannot be used."""

from __future__ import annotations

import base64
import hmac
import json

import pytest
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, padding, rsa, utils

from pyetcd.proto.errors import EtcdError
from pyetcd.store.auth.signed_tokens import TOKEN_CHARACTERS_MAX, SignedTokens, signed_tokens
from pyetcd.store.auth.signing import KEY_MISMATCH, MISSING_KEY
from pyetcd.store.auth.tokens import BadTokenOptions
from tests.support.clock import Clock

RSA = rsa.generate_private_key(public_exponent=65537, key_size=2048)
KEYS: dict[str, object] = {
    **{f"{kind}{size}": RSA for kind in ("RS", "PS") for size in (256, 384, 512)},
    "ES256": ec.generate_private_key(ec.SECP256R1()),
    "ES384": ec.generate_private_key(ec.SECP384R1()),
    "ES512": ec.generate_private_key(ec.SECP521R1()),
    "EdDSA": ed25519.Ed25519PrivateKey.generate(),
}


def private(key: object) -> bytes:
    encoded: bytes = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return encoded


def public(key: object) -> bytes:
    encoded: bytes = key.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    return encoded


def made(files: dict[str, bytes], clock: Clock, **options: str) -> SignedTokens:
    def read(name: str) -> bytes:
        if name not in files:
            raise FileNotFoundError(name)
        return files[name]

    return signed_tokens({name.replace("_", "-"): value for name, value in options.items()}, read, clock)


@pytest.fixture
def clock() -> Clock:
    return Clock(1_700_000_000.5)


@pytest.mark.parametrize("method", KEYS)
def test_a_token_signed_by_one_member_is_verified_by_another(method: str, clock: Clock) -> None:
    files = {"priv": private(KEYS[method]), "pub": public(KEYS[method])}
    signing = made(files, clock, sign_method=method, priv_key="priv", pub_key="pub")
    verifying = made(files, clock, sign_method=method, pub_key="pub")
    token = signing.assign("alice", 7, "", 1, True)
    for tokens in (signing, verifying, signing):
        caller = tokens.caller(token, 9)
        assert caller is not None
        assert (caller.name, caller.revision) == ("alice", 7)
    with pytest.raises(EtcdError, match="token signing attempted with verify-only key"):
        verifying.assign("alice", 7, "", 1, True)
    head, body, signature = token.split(".")
    spoiled = body[:-2] + ("A" if body[-2] != "A" else "B") + body[-1]
    assert verifying.caller(f"{head}.{spoiled}.{signature}", 9) is None


@pytest.mark.parametrize("method", ["HS256", "HS384", "HS512"])
def test_a_shared_secret_signs_and_verifies(method: str, clock: Clock) -> None:
    tokens = made({"priv": b"k" * 64}, clock, sign_method=method, priv_key="priv")
    caller = tokens.caller(tokens.assign("bob", 3, "", 1, True), 3)
    assert caller is not None
    assert caller.name == "bob"


def test_only_the_member_that_received_the_login_signs_a_token(clock: Clock) -> None:
    files = {"priv": private(KEYS["RS256"])}
    assert made(files, clock, sign_method="RS256", priv_key="priv").assign("a", 1, "", 1, False) == ""


def test_a_token_ends_at_its_time_even_if_it_was_verified_before(clock: Clock) -> None:
    files = {"priv": private(KEYS["ES256"])}
    tokens = made(files, clock, sign_method="ES256", priv_key="priv", ttl="5s")
    token = tokens.assign("a", 1, "", 1, True)
    clock.now += 4.4
    assert tokens.caller(token, 1) is not None
    clock.now += 0.1  # it counts in whole seconds: from half past to the full one
    assert tokens.caller(token, 1) is None


def packed(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def by_hand(claims: object, key: object, method: str, salt_bytes: int | None = None) -> str:
    """Make a token as RFC 7518 says, without the library that the member uses."""
    text = ".".join(packed(json.dumps(part).encode()) for part in ({"alg": method}, claims))
    data, signature = text.encode(), b""
    digest = {"384": hashes.SHA384(), "512": hashes.SHA512()}.get(method[2:], hashes.SHA256())
    if isinstance(key, bytes):
        signature = hmac.digest(key, data, digest.name)
    elif isinstance(key, rsa.RSAPrivateKey):
        salted = padding.PSS(padding.MGF1(digest), digest.digest_size if salt_bytes is None else salt_bytes)
        signature = key.sign(data, salted if method.startswith("PS") else padding.PKCS1v15(), digest)
    elif isinstance(key, ec.EllipticCurvePrivateKey):
        numbers = utils.decode_dss_signature(key.sign(data, ec.ECDSA(digest)))
        signature = b"".join(number.to_bytes((key.key_size + 7) // 8) for number in numbers)
    elif isinstance(key, ed25519.Ed25519PrivateKey):
        signature = key.sign(data)
    return f"{text}.{packed(signature)}"


@pytest.mark.parametrize("method", [*KEYS, "HS256", "HS384", "HS512"])
def test_a_token_that_was_made_elsewhere_is_accepted(method: str, clock: Clock) -> None:
    key = KEYS.get(method, b"secret")
    file = key if isinstance(key, bytes) else private(key)
    tokens = made({"priv": file}, clock, sign_method=method, priv_key="priv")
    caller = tokens.caller(by_hand({"username": "\u00fc", "revision": 2**40}, key, method), 1)
    assert caller is not None
    assert (caller.name, caller.revision) == ("\u00fc", 2**40)


@pytest.mark.parametrize("method", [*KEYS, "HS256", "HS384", "HS512"])
def test_the_signature_of_other_claims_is_refused(method: str, clock: Clock) -> None:
    key = KEYS.get(method, b"secret")
    file = key if isinstance(key, bytes) else private(key)
    tokens = made({"priv": file}, clock, sign_method=method, priv_key="priv")
    alices, roots = (by_hand({"username": name, "revision": 1}, key, method) for name in ("alice", "root"))
    assert tokens.caller(roots, 1) is not None
    assert tokens.caller(f"{roots.rpartition('.')[0]}.{alices.rpartition('.')[2]}", 1) is None


def test_a_token_without_an_expiry_is_accepted_again_and_again(clock: Clock) -> None:
    tokens = made({"priv": b"secret"}, clock, sign_method="HS256", priv_key="priv")
    token = by_hand({"username": "a", "revision": 1}, b"secret", "HS256")
    for _ in range(2):
        assert tokens.caller(token, 1) is not None
        clock.now += 10**9


@pytest.mark.parametrize(("name_length", "is_cached"), [(1, True), (TOKEN_CHARACTERS_MAX, False)])
def test_only_a_short_token_is_cached(name_length: int, is_cached: bool, clock: Clock) -> None:
    tokens = made({"priv": b"secret"}, clock, sign_method="HS256", priv_key="priv")
    token = tokens.assign("a" * name_length, 1, "", 1, True)
    caller = tokens.caller(token, 1)
    assert caller is not None
    assert (tokens.caller(token, 1) is caller) == is_cached


@pytest.mark.parametrize("value", [None, [1], "text", 1, True])
def test_a_token_whose_header_or_claims_are_not_an_object_is_rejected(value: object, clock: Clock) -> None:
    tokens = made({"priv": b"secret"}, clock, sign_method="HS256", priv_key="priv")
    token = by_hand(value, b"secret", "HS256")
    assert tokens.caller(token, 1) is None
    header, claims, signature = token.split(".")
    assert tokens.caller(f"{claims}.{header}.{signature}", 1) is None


@pytest.mark.parametrize("salt_bytes", [0, 100])
def test_a_salt_may_have_any_length(salt_bytes: int, clock: Clock) -> None:
    tokens = made({"pub": public(RSA)}, clock, sign_method="PS256", pub_key="pub")
    assert tokens.caller(by_hand({"username": "a", "revision": 1}, RSA, "PS256", salt_bytes), 1) is not None


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("secret", [b"s", public(RSA), b'{"kty": "oct"}'], ids=["short", "PEM", "JWK"])
def test_any_bytes_are_a_secret_without_a_warning(secret: bytes, clock: Clock) -> None:
    tokens = made({"priv": secret}, clock, sign_method="HS512", priv_key="priv")
    assert tokens.caller(tokens.assign("a", 1, "", 1, True), 1) is not None


def test_a_key_on_the_wrong_curve_neither_signs_nor_verifies(clock: Clock) -> None:
    tokens = made({"priv": private(KEYS["ES384"])}, clock, sign_method="ES256", priv_key="priv")
    assert tokens.caller(by_hand({"username": "a", "revision": 1}, KEYS["ES384"], "ES256"), 1) is None
    with pytest.raises(EtcdError, match="key is invalid"):
        tokens.assign("a", 1, "", 1, True)


def test_a_malformed_or_foreign_token_is_rejected(clock: Clock) -> None:
    files = {"priv": private(RSA), "other": private(KEYS["ES256"])}
    tokens = made(files, clock, sign_method="RS256", priv_key="priv")
    for claims in (
        {"revision": 1},
        {"username": 1, "revision": 1},
        {"username": "a"},
        {"username": "a", "revision": "1"},
    ):
        assert tokens.caller(by_hand(claims, RSA, "RS256"), 1) is None
    good = {"username": "a", "revision": 1}
    assert tokens.caller(by_hand(good, RSA, "RS256"), 1) is not None
    assert tokens.caller(by_hand(good, RSA, "RS512"), 1) is None, "another method"
    assert tokens.caller(by_hand(good, RSA, "PS256"), 1) is None
    assert tokens.caller(by_hand(good, public(RSA)[:20], "HS256"), 1) is None
    assert tokens.caller(by_hand(good, "", "none"), 1) is None
    for text in ("", ".", "..", "a.b.c", "é", "abcdefghijklmnop.12"):
        assert tokens.caller(text, 1) is None


@pytest.mark.parametrize(
    ("options", "why"),
    [
        ({}, "auth: invalid auth options"),
        ({"sign_method": "RS255"}, "auth: invalid auth options"),
        ({"sign_method": "RS256", "priv_key": "none"}, "auth: invalid auth options"),
        ({"sign_method": "RS256", "priv_key": "rsa", "ttl": "5"}, "auth: invalid auth options"),
        ({"sign_method": "RS256"}, MISSING_KEY),
        ({"sign_method": "HS256"}, MISSING_KEY),
        ({"sign_method": "RS256", "priv_key": "rsa", "pub_key": "other"}, KEY_MISMATCH),
        ({"sign_method": "RS256", "priv_key": "ec"}, "key is not a valid"),
        ({"sign_method": "ES256", "pub_key": "other"}, "key is not a valid"),
        ({"sign_method": "EdDSA", "priv_key": "junk"}, "invalid key"),
        ({"sign_method": "RS256", "priv_key": "rsa", "ttl": "0s"}, "invalid auth options"),
    ],
)
def test_options_that_cannot_be_used(options: dict[str, str], why: str, clock: Clock) -> None:
    other = rsa.generate_private_key(public_exponent=65537, key_size=2048)
    files = {"rsa": private(RSA), "other": public(other), "ec": private(KEYS["ES256"]), "junk": b"junk"}
    with pytest.raises(BadTokenOptions, match=why):
        made(files, clock, **options)


@pytest.mark.parametrize(
    ("option", "label"), [("priv_key", "PRIVATE KEY"), ("pub_key", "PUBLIC KEY"), ("pub_key", "CERTIFICATE")]
)
def test_a_pem_file_with_damaged_contents_is_an_invalid_key(option: str, label: str, clock: Clock) -> None:
    file = f"-----BEGIN {label}-----\nAAAA\n-----END {label}-----\n".encode()
    with pytest.raises(BadTokenOptions, match="invalid key"):
        made({"key": file}, clock, sign_method="RS256", **{option: "key"})
