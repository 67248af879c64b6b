"""A store in a bucket of S3, Azure or Google's cloud: `SCHEME://BUCKET/PREFIX?OPTIONS`.

A call rides out only a moment of trouble, so that a member soon reports a failure and lets another write.
Longer trouble raises Unavailable, and `patience` waits for it to pass. The library's own retries cannot do
that: they tell nobody, and repeat neither a write that got no answer nor a listing that was cut off.
"""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import timedelta
from typing import Final

from obstore.exceptions import AlreadyExistsError, BaseError
from obstore.store import AzureStore, GCSStore, MemoryStore, S3Store

from pyetcd.server.archive.bucket_errors import (
    cause_of,
    is_bad_name,
    is_cold,
    is_denied,
    is_identity_lagging,
    is_missing,
    is_protected,
    is_timeout,
    is_unreachable,
    may_pass,
    status_of,
)
from pyetcd.server.archive.clouds import CLOUDS, Access
from pyetcd.server.archive.errors import (
    ArchiveError,
    Cold,
    Missing,
    Protected,
    Taken,
    Unavailable,
    Unlistable,
)
from pyetcd.server.archive.variables import changed_variables, file_versions, trimmed_variables

FIRST_TIMEOUT: Final = timedelta(seconds=10)  # of silence; the request then gets another connection
REQUEST_TIMEOUT: Final = timedelta(minutes=2)  # of silence, which for the library includes an upload
TRANSFER_TIMEOUT: Final = timedelta(minutes=15)  # for an answer that keeps arriving
SMALL_BYTES: Final = 256 << 10  # even a slow line uploads this within the first timeout
RETRIES: Final = 2  # by the library, after a lost connection, a 429 or a 5xx
CONFLICT_PAUSES_SECONDS: Final = (0.05, 0.2, 0.8)  # Google takes one write a second for each name
IDENTITY_PAUSES_SECONDS: Final = (1.0, 2.0, 4.0, 8.0)  # a wrong identity is reported only after these
LIBRARY_THREADS: Final = 2  # by default it starts one for each core

_LOCATION: Final = re.compile(r"\w+://([\w.-]+)(/[^?]*)?(?:\?(.*))?", re.ASCII)
# The library fails a whole listing for a name with the part "", "." or "..". These sort before this text, and
# the archive's names after it.
_AFTER_BAD_NAMES: Final = "0"
_LIBRARY_ERRORS: Final = (BaseError, OSError, ValueError)

type Client = S3Store | AzureStore | GCSStore


class Bucket:
    """Creates an object on the condition that it is absent, and refuses a server that ignores this."""

    def __init__(self, location: str) -> None:
        scheme = location.partition("://")[0]
        match = _LOCATION.fullmatch(location)
        if match is None or scheme not in CLOUDS:
            raise ArchiveError(
                "a bucket's location must have the form SCHEME://BUCKET/PREFIX, without credentials"
            )
        self._bucket, self._prefix, self._query = match.groups(default="")
        self._cloud = CLOUDS[scheme]
        self._location = location.partition("?")[0].rstrip("/")
        self._overwrites: bool | None = None  # unknown before the first write
        self._was_reached = False
        self._opening = threading.Lock()
        self._versions = file_versions()
        self._why_outdated = ""
        self._open()

    def _open(self) -> None:
        """Read the credentials and the authorities, and make the library's clients."""
        with changed_variables({}):  # waits for another store that has hidden some
            access = self._cloud.access(self._query)
        self._server = f" at {access.endpoint}" if access.endpoint else ""
        changes = trimmed_variables(self._cloud.variable_prefix) | dict.fromkeys(access.hidden_variables)
        with changed_variables({**changes, "TOKIO_WORKER_THREADS": str(LIBRARY_THREADS)}):
            MemoryStore().list_with_delimiter()  # the first call starts the library's threads
            with self._translating("open", ""):
                self._hasty = self._client(access, FIRST_TIMEOUT)
                self._store = self._client(access, REQUEST_TIMEOUT)

    def _follow_files(self) -> None:
        """Open the store again if a file of keys or authorities has changed.

        A file that is unusable may be half written, so the former contents serve until it changes again.
        """
        with self._opening:
            versions = file_versions()
            if versions == self._versions:
                return
            self._versions, self._why_outdated = versions, ""
            try:
                self._open()
            except ArchiveError as error:
                self._why_outdated = f"; a changed file is not in use, because {error}"

    def _client(self, access: Access, silence: timedelta) -> Client:
        client: Client = self._cloud.client(
            self._bucket,
            prefix=self._prefix.strip("/") or None,
            config=access.config,
            client_options={**access.client_options(), "read_timeout": silence, "timeout": TRANSFER_TIMEOUT},
            retry_config={"max_retries": RETRIES, "retry_timeout": FIRST_TIMEOUT},
        )
        return client

    @contextmanager
    def _translating(self, verb: str, name: str) -> Iterator[None]:
        """Turn the library's errors into the kinds of ArchiveError, with a text that names the cause.

        A server that was never reached probably has another address. One that was reached may be restarting.
        """
        try:
            yield
        except _LIBRARY_ERRORS as error:
            self._was_reached = self._was_reached or not is_unreachable(error)
            if is_missing(error):
                raise Missing(f"{name} is missing") from None
            kind = Unavailable if may_pass(error) and self._was_reached else ArchiveError
            if verb == "read" and is_cold(error):
                kind = Cold
            elif verb == "remove" and is_protected(error):
                kind = Protected
            elif is_bad_name(error):
                kind = Unlistable
            cause = cause_of(error, self._cloud.authority_variable) + self._why_outdated
            raise kind(f"cannot {verb} {self._location}/{name}{self._server}: {cause}") from None

    def _request[Result](self, send: Callable[[Client], Result], upload_bytes: int = 0) -> Result:
        """Send a request with the present credentials. Repeat it for a while if their service lags."""
        self._follow_files()
        for pause in IDENTITY_PAUSES_SECONDS:
            try:
                return self._send(send, upload_bytes)
            except _LIBRARY_ERRORS as error:
                if not is_identity_lagging(error):
                    raise
            time.sleep(pause)
        return self._send(send, upload_bytes)

    def _send[Result](self, send: Callable[[Client], Result], upload_bytes: int) -> Result:
        """Send a request. If a small one meets silence, repeat it and wait longer.

        So a dead connection costs only the first timeout, and a very slow server still works.
        """
        try:
            result = send(self._hasty if upload_bytes <= SMALL_BYTES else self._store)
        except BaseError as error:
            if upload_bytes > SMALL_BYTES or not is_timeout(error):
                raise
            result = send(self._store)
        self._was_reached = True
        return result

    def create(self, name: str, parts: Sequence[bytes]) -> None:
        """Store a new object. The first one is written twice, to see whether the server refuses that."""
        data = b"".join(parts)
        if not self._overwrites:
            self._put(name, data)
        if self._overwrites is None:
            try:
                self._put(name, data)
                self._overwrites = True
            except Taken:
                self._overwrites = False
        if self._overwrites:
            raise ArchiveError(
                f"the server of {self._location} lacks conditional writes ({self._cloud.condition})"
            )

    def _put(self, name: str, data: bytes) -> None:
        """Write an object unless it exists, in which case raise Taken.

        The library takes both 412 and 409 for "exists", but S3's 409 means "not stored, try again".
        """

        def send(client: Client) -> None:
            client.put(name, data, mode="create", use_multipart=False)

        with self._translating("write", name):
            for pause in (*CONFLICT_PAUSES_SECONDS, None):
                try:
                    self._request(send, len(data))
                    return
                except BaseError as error:
                    status = status_of(error)
                    if isinstance(error, AlreadyExistsError) and (status != 409 or self._exists(name)):
                        raise Taken(f"{name} exists") from None
                    if status not in (409, 429) or pause is None:
                        raise
                    time.sleep(pause)

    def _exists(self, name: str) -> bool:
        with suppress(Missing):
            self.read(name, 1)
            return True
        return False

    def read(self, name: str, limit: int | None = None) -> tuple[bytes, int]:
        def send(client: Client) -> tuple[bytes, int]:
            try:
                answer = client.get(name, options={"range": (0, limit)} if limit else {})
            except BaseError as error:
                # An empty object has no first byte, and some servers answer a long range with the whole.
                if status_of(error) != 416 and "NotPartial" not in str(error):
                    raise
                answer = client.get(name)
            size = answer.meta["size"]
            return bytes(answer.bytes())[:limit], size

        with self._translating("read", name):
            try:
                return self._request(send)
            except BaseError as error:
                if not is_denied(error) or (is_listed := self._is_listed(name)) is None:
                    raise
                if not is_listed:
                    raise Missing(f"{name} is missing") from None
            return self._request(send)  # it may have been created since the denial

    def _is_listed(self, name: str) -> bool | None:
        """Return whether a listing has an object, or None if that fails.

        Some servers, such as Ceph, deny the read of an absent object unless one may list the whole bucket.
        """

        def send(client: Client) -> bool:
            pages = client.list(name.rpartition("/")[0] or None, offset=name[:-1] or None, chunk_size=1)
            return name == next((each["path"] for page in pages for each in page if each["path"] >= name), "")

        with suppress(*_LIBRARY_ERRORS):
            return self._request(send)
        return None

    def folders(self) -> list[str]:
        def send(client: Client) -> list[str]:
            try:
                return list(client.list_with_delimiter()["common_prefixes"])
            except _LIBRARY_ERRORS as error:
                if not is_bad_name(error):
                    raise
                try:
                    return _folders_one_by_one(client)
                except _LIBRARY_ERRORS as later:
                    # A name further down is in the way only because of the one at the top.
                    raise (error if is_bad_name(later) else later) from None

        with self._translating("list", ""):
            return self._request(send)

    def sizes(self, folder: str) -> dict[str, int]:
        def send(client: Client) -> dict[str, int]:
            for offset in None, f"{folder}/{_AFTER_BAD_NAMES}":
                try:
                    pages = client.list(folder, offset=offset)
                    return {each["path"]: each["size"] for page in pages for each in page}
                except _LIBRARY_ERRORS as error:
                    if not is_bad_name(error):
                        raise
            # The name may lie in a folder further down.
            return {each["path"]: each["size"] for each in client.list_with_delimiter(folder)["objects"]}

        with self._translating("list", folder):
            return self._request(send)

    def delete(self, name: str) -> None:
        with suppress(Missing), self._translating("remove", name):
            self._request(lambda client: client.delete(name))


def _folders_one_by_one(client: Client) -> list[str]:
    """List the top-level folders after the bad names. Only a listing of objects can begin at an offset."""
    folders: list[str] = []
    offset = _AFTER_BAD_NAMES
    while True:
        paths = (each["path"] for page in client.list(offset=offset, chunk_size=1) for each in page)
        path = next((path for path in paths if "/" in path and path > offset), None)
        if path is None:
            return folders
        folders.append(path.partition("/")[0])
        offset = f"{folders[-1]}0"  # "0" follows "/"
