"""Explains how a snapshot was altered in transit: packed, re-encoded as text, or mixed with other output.

Commands call this only after they have refused a file. The cause follows etcd's own message, which alone
("snapshot missing hash") would lead an operator to `--skip-hash-check`.
"""

from __future__ import annotations

import codecs
import hashlib
import re
from typing import Final

from pyetcd.storage.bolt import meta, page
from pyetcd.storage.files import Files

HASH_BYTES: Final = 32
_CHUNK_BYTES: Final = 1 << 20

_PAGE_HEADER: Final = page.header.pack(0, page.META, 0, 0)
_DATABASE_START: Final = _PAGE_HEADER + meta.MAGIC.to_bytes(4, "little")
_COPY_AGAIN: Final = "copy the snapshot again as a binary file"
_SIGNATURES: Final = (
    (rb"\x1f\x8b\x08", "is compressed with gzip; decompress it first"),
    (rb"BZh[1-9]", "is compressed with bzip2; decompress it first"),
    (rb"\xfd7zXZ\x00", "is compressed with xz; decompress it first"),
    (rb"\x28\xb5\x2f\xfd", "is compressed with zstd; decompress it first"),
    (rb"PK\x03\x04", "is a zip archive; extract the snapshot first"),
    (rb"(?s).{257}ustar", "is a tar archive; extract the snapshot first"),
    (rb"A{11}EA{9}O3aDO0", "is encoded in base64; decode it first"),
    (rb"\xff\xfe|\xfe\xff", f"was converted to UTF-16 text, as by `>` in Windows PowerShell; {_COPY_AGAIN}"),
    (
        # The first two bytes of the magic number are not ASCII: they become longer, or question marks.
        rb"(\xef\xbb\xbf)?" + re.escape(_PAGE_HEADER) + rb"([\x80-\xff]{4,6}|\?\?)\x0c",
        f"was converted to text, as by a pipe in PowerShell; {_COPY_AGAIN}",
    ),
)


def with_cause(message: str, files: Files, path: str) -> str:
    """Return `message`, followed by what happened to the file if that can be recognised."""
    try:
        fd = files.open(path)
        try:
            cause = _cause(files, fd)
        finally:
            files.close(fd)
    except OSError:
        return message
    return f"{message} (the file {cause})" if cause else message


def with_shortfall(message: str, files: Files, fd: int) -> str:
    """Return `message`, followed by a note if the snapshot is empty or ends within its database."""
    size = files.size(fd)
    if not size:
        return f"{message} (the file is empty)"
    first = meta.decode(files.pread(fd, _CHUNK_BYTES, 0))
    if isinstance(first, str) or size >= first.high_water * first.page_size:
        return message
    return f"{message} (the file is cut off after {size} bytes; {_COPY_AGAIN})"


def _cause(files: Files, fd: int) -> str | None:
    head = files.pread(fd, _CHUNK_BYTES, 0)
    for signature, cause in _SIGNATURES:
        if re.match(signature, head):
            return cause
    start = head.find(_DATABASE_START)
    if start < 0:
        return None
    # Every key-value record begins with the byte of a line feed, so an intact database has bare ones.
    if 0 < head.count(b"\r\n", start) == head.count(b"\n", start):
        return f"had its line feeds changed to CRLF, as by the terminal of `kubectl exec -t`; {_COPY_AGAIN}"
    if start:
        extra = "a byte order mark" if head[:start] == codecs.BOM_UTF8 else "other data"
        return f"has {extra} before the snapshot; `tail -c +{start + 1}` extracts the snapshot"
    end = _end_before_trailer(files, fd, head)
    return f"has other data after the snapshot; `head -c {end}` extracts the snapshot" if end else None


def _end_before_trailer(files: Files, fd: int, head: bytes) -> int | None:
    """Return the length of the snapshot if its hash is correct and more bytes follow it."""
    first = meta.decode(head)
    if isinstance(first, str):
        return None
    length = first.high_water * first.page_size
    if files.size(fd) <= length + HASH_BYTES:
        return None
    digest = hashlib.sha256()
    for at in range(0, length, _CHUNK_BYTES):
        digest.update(files.pread(fd, min(_CHUNK_BYTES, length - at), at))
    return length + HASH_BYTES if files.pread(fd, HASH_BYTES, length) == digest.digest() else None
