"""Protects the archive's objects with checksums or, given a key, with authenticated encryption.

An object is a preamble, a short header and a body. The header can be read and verified alone. Both are bound
to the object's name, so an object that was copied to another name counts as damaged.
"""

from __future__ import annotations

import base64
import hmac
import json
import os
import struct
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import GCM

from pyetcd._native import crc32c
from pyetcd.server.archive.errors import ArchiveError, Damaged, Missing, Taken, Unreadable
from pyetcd.server.archive.patience import PatientStore
from pyetcd.server.archive.stores import ObjectStore, open_store

MAGIC: Final = b"pyetcdar"
VERSION: Final = 1
KEY_BYTES: Final = 32
KEY_FILE_BYTES_MAX: Final = 1024
HEAD_BYTES: Final = 2048  # the preamble and the header fit into this

_PREAMBLE: Final = struct.Struct("<8sI8s16sIQ")  # magic, version, key ID, salt, lengths of header and body
_CRC_BYTES: Final = 4
_TAG_BYTES: Final = 16
_NO_KEY: Final = bytes(8)
_HEADER_NONCE: Final = bytes(12)  # each object has its own key, so the nonces can be constant
_BODY_NONCE: Final = bytes(11) + b"\1"


def read_key(path: str) -> bytes:
    """Read a 256-bit key that is stored in hexadecimal, in base64 or as 32 bytes."""
    try:
        with open(path, "rb") as file:
            data = file.read(KEY_FILE_BYTES_MAX)
    except OSError as error:
        raise ArchiveError(f"cannot read the archive's key file {path}: {error.strerror}") from None
    if len(data) == KEY_BYTES:
        return data
    with suppress(ValueError):
        text = "".join(data.decode(json.detect_encoding(data)).split())
        if len(text) == 2 * KEY_BYTES:
            key = bytes.fromhex(text)
        else:
            key = base64.b64decode(text, validate=True)
        if len(key) == KEY_BYTES:
            return key
    raise ArchiveError(f"{path} does not hold a 256-bit key; `openssl rand -hex 32` makes one")


def open_objects(
    location: str, key_file: str = "", *, may_create: bool = False, waits: bool = False
) -> Objects:
    """Return the objects at a location. This checks its form and reads the key, but accesses no store.

    With `waits`, which is for tools, each call to a bucket outlasts passing trouble and reports it.
    """
    store = open_store(location, may_create=may_create)
    is_bucket = "://" in location
    if waits and is_bucket:
        store = PatientStore(store)
    return Objects(store, read_key(key_file) if key_file else b"", is_bucket=is_bucket)


def _checksum(*pieces: bytes) -> bytes:
    crc = 0
    for piece in pieces:
        crc = crc32c(piece, crc)
    return crc.to_bytes(_CRC_BYTES, "little")


class Objects:
    """Writes and verifies the objects of a store.

    Reads raise Damaged for damage, and Unreadable for a wrong key or an unknown version.
    """

    def __init__(self, store: ObjectStore, key: bytes = b"", *, is_bucket: bool = False) -> None:
        self.store = store
        self.is_bucket = is_bucket
        self._key = key
        self._key_id = hmac.digest(key, b"id", "sha256")[:8] if key else _NO_KEY

    def create(self, name: str, header: bytes, *body: bytes) -> None:
        """Store a new object. Raise Taken if its name exists.

        `body` comes in pieces, because joining them would cost as much CPU as writing them.
        """
        self.create_sealed(name, self.seal(name, header, *body))

    def create_sealed(self, name: str, parts: Sequence[bytes]) -> None:
        """Store what `seal` has returned. Raise Taken if another object has its name.

        This may be repeated after any failure. Each sealing has a random salt, also without a key, so equal
        bytes prove that the stored object is from an earlier attempt, and not from another writer.
        """
        try:
            self.store.create(name, parts)
        except Taken:
            with suppress(Missing):
                stored, _ = self.store.read(name)
                if stored == b"".join(parts):
                    return
            raise

    def seal(self, name: str, header: bytes, *body: bytes) -> list[bytes]:
        """Return an object as it is stored, in pieces."""
        salt = os.urandom(16)
        trailer_bytes = _TAG_BYTES if self._key else _CRC_BYTES
        header_bytes = len(header) + trailer_bytes
        body_bytes = sum(map(len, body)) + trailer_bytes
        preamble = _PREAMBLE.pack(MAGIC, VERSION, self._key_id, salt, header_bytes, body_bytes)
        context = preamble + name.encode()
        parts = [preamble, _checksum(preamble)]
        for nonce, pieces in ((_HEADER_NONCE, (header,)), (_BODY_NONCE, body)):
            if self._key:
                sealing = Cipher(AES(self._key_for(salt)), GCM(nonce)).encryptor()
                sealing.authenticate_additional_data(context)
                parts += [*map(sealing.update, pieces), sealing.finalize(), sealing.tag]
            else:
                parts += [*pieces, _checksum(context, *pieces)]
        return parts

    def read(self, name: str, *, with_body: bool = True) -> tuple[bytes, bytes]:
        """Return the header and the body. Without `with_body`, only the body's length is checked."""
        data, size = self.store.read(name, None if with_body else HEAD_BYTES)
        preamble = data[: _PREAMBLE.size]
        start = _PREAMBLE.size + _CRC_BYTES
        if len(data) < start:
            raise Damaged(f"{name} is incomplete: it has only {size} bytes")
        magic, version, key_id, salt, header_bytes, body_bytes = _PREAMBLE.unpack(preamble)
        if magic != MAGIC or data[_PREAMBLE.size : start] != _checksum(preamble):
            raise Damaged(f"{name} is damaged: it does not begin like an object of an archive")
        if version != VERSION:
            raise Unreadable(
                f"{name} has format version {version}; this program reads version {VERSION}, "
                "so use the release that wrote it, or a later one"
            )
        self._check_key(name, key_id)
        body_start = start + header_bytes
        end = body_start + body_bytes
        if size < end:
            raise Damaged(f"{name} is incomplete: {size} bytes, not {end}")
        if size > end:
            raise Damaged(f"{name} is damaged: {size} bytes, not {end}")
        context = preamble + name.encode()

        def unseal(nonce: bytes, block: bytes) -> bytes:
            if self._key:
                with suppress(InvalidTag):
                    return AESGCM(self._key_for(salt)).decrypt(nonce, block, context)
            else:
                plain = block[:-_CRC_BYTES]
                if block[-_CRC_BYTES:] == _checksum(context, plain):
                    return plain
            raise Damaged(f"{name} is damaged: its checksum does not match")

        header = unseal(_HEADER_NONCE, data[start:body_start])
        if not with_body:
            return header, b""
        return header, unseal(_BODY_NONCE, data[body_start:])

    def _key_for(self, salt: bytes) -> bytes:
        return hmac.digest(self._key, salt, "sha256")

    def _check_key(self, name: str, key_id: bytes) -> None:
        if key_id == self._key_id:
            return
        if not self._key:
            raise Unreadable(f"{name} is encrypted: give its key with --archive-key-file")
        if key_id == _NO_KEY:
            raise Unreadable(f"{name} is not encrypted, but --archive-key-file is set")
        raise Unreadable(f"wrong key: {name} needs the key {key_id.hex()}, not {self._key_id.hex()}")
