"""Token key files as Windows editors save them."""

from __future__ import annotations

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from pyetcd.base import logs
from pyetcd.store.auth.signed_tokens import BadTokenOptions, signed_tokens
from pyetcd.store.auth.signing import signer
from pyetcd.store.auth.token_form import decoded
from pyetcd.store.storage.files import OsFiles


@pytest.mark.parametrize("line_end", [" \r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_keys_are_read_whatever_an_editor_put_around_them(encoding: str, line_end: str) -> None:
    key = ec.generate_private_key(ec.SECP256R1())
    private = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    public = key.public_key().public_bytes(
        serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    saved = [text.decode().replace("\n", line_end).encode(encoding) for text in (private, public)]
    made = signer("ES256", *saved)
    assert made.verify(b"data", made.sign(b"data"))


@pytest.mark.parametrize(
    ("secret", "warned"),
    [(b"s\n", False), (b"s\r\n", True), ("s".encode("utf-8-sig"), True), ("s".encode("utf-16"), True)],
)
def test_a_shared_secret_is_used_unchanged_and_marks_of_an_editor_are_reported(
    secret: bytes, warned: bool, capfd: pytest.CaptureFixture[str]
) -> None:
    tokens = signed_tokens({"sign-method": "HS256", "priv-key": "file"}, lambda path: secret, lambda: 0.0)
    token = tokens.assign("alice", 1, "", 1, True)
    assert decoded(token, "HS256", signer("HS256", secret, b""), 0.0).fields["username"] == "alice"
    logs.flush()
    assert ("counts as part of the secret" in capfd.readouterr().err) == warned


def test_a_missing_key_file_is_named_as_go_names_it(capfd: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(BadTokenOptions):
        signed_tokens({"sign-method": "RS256", "pub-key": "/missing"}, OsFiles().read, lambda: 0.0)
    logs.flush()
    assert "open /missing: no such file or directory" in capfd.readouterr().err
