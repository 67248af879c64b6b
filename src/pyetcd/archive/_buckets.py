"""A store in a bucket of S3, Azure or Google's cloud: `SCHEME://BUCKET/PREFIX?OPTIONS`.

A call rides out only a moment of trouble, so that a member soon reports a failure and lets another write.
Longer trouble raises Unavailable, and `_patience` waits for it to pass. The library's own retries cannot do
that: they tell nobody, and repeat neither a write that got no answer nor a listing that was cut off.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import timedelta
from typing import Final, TypeAlias, TypeVar

from obstore.exceptions import AlreadyExistsError, BaseError
from obstore.store import AzureStore, GCSStore, MemoryStore, S3Store

from pyetcd.archive._bucket_errors import (
    cause_of,
    is_missing,
    is_timeout,
    is_unreachable,
    may_pass,
    status_of,
)
from pyetcd.archive._clouds import CLOUDS, Access
from pyetcd.archive._variables import changed_variables, trimmed_variables
from pyetcd.archive.errors import ArchiveError, Missing, Taken, Unavailable

FIRST_TIMEOUT: Final = timedelta(seconds=10)  # of silence; the request then gets another connection
REQUEST_TIMEOUT: Final = timedelta(minutes=2)  # of silence, which for the library includes an upload
TRANSFER_TIMEOUT: Final = timedelta(minutes=15)  # for an answer that keeps arriving
SMALL_BYTES: Final = 256 << 10  # even a slow line uploads this within the first timeout
RETRIES: Final = 2  # by the library, after a lost connection, a 429 or a 5xx
CONFLICT_PAUSES_SECONDS: Final = (0.05, 0.2, 0.8)  # Google takes one write a second for each name
LIBRARY_THREADS: Final = 2  # by default it starts one for each core

_PLACE: Final = re.compile(r"\w+://([\w.-]+)(/[^?]*)?(?:\?(.*))?", re.ASCII)
_LIBRARY_ERRORS: Final = (BaseError, OSError, ValueError)

Client: TypeAlias = S3Store | AzureStore | GCSStore
Result = TypeVar("Result")


class Bucket:
    """Creates an object on the condition that it is absent, and refuses a server that ignores this."""

    def __init__(self, place: str) -> None:
        scheme = place.partition("://")[0]
        match = _PLACE.fullmatch(place)
        if match is None or scheme not in CLOUDS:
            raise ArchiveError(
                "a bucket's place must have the form SCHEME://BUCKET/PREFIX, without credentials"
            )
        bucket, prefix, query = match.groups(default="")
        self._cloud = CLOUDS[scheme]
        self._location = place.partition("?")[0].rstrip("/")
        self._overwrites: bool | None = None  # unknown before the first write
        self._was_reached = False
        access = self._cloud.access(query)
        self._server = f" at {access.endpoint}" if access.endpoint else ""
        changes = trimmed_variables(self._cloud.variable_prefix) | dict.fromkeys(access.hidden_variables)
        with changed_variables({**changes, "TOKIO_WORKER_THREADS": str(LIBRARY_THREADS)}):
            MemoryStore().list_with_delimiter()  # the first call starts the library's threads
            with self._translating("open", ""):
                self._hasty = self._client(access, bucket, prefix, FIRST_TIMEOUT)
                self._store = self._client(access, bucket, prefix, REQUEST_TIMEOUT)

    def _client(self, access: Access, bucket: str, prefix: str, silence: timedelta) -> Client:
        client: Client = self._cloud.client(
            bucket,
            prefix=prefix.strip("/") or None,
            config=access.config,
            client_options={**access.client_options(), "read_timeout": silence, "timeout": TRANSFER_TIMEOUT},
            retry_config={"max_retries": RETRIES, "retry_timeout": FIRST_TIMEOUT},
        )
        return client

    @contextmanager
    def _translating(self, verb: str, name: str) -> Iterator[None]:
        """Turn the library's errors into Missing, Unavailable, or another ArchiveError that names the cause.

        A server that was never reached probably has another address. One that was reached may be restarting.
        """
        try:
            yield
        except _LIBRARY_ERRORS as error:
            self._was_reached = self._was_reached or not is_unreachable(error)
            if is_missing(error):
                raise Missing(f"{name} is missing") from None
            kind = Unavailable if may_pass(error) and self._was_reached else ArchiveError
            cause = cause_of(error, self._cloud.authority_variable)
            raise kind(f"cannot {verb} {self._location}/{name}{self._server}: {cause}") from None

    def _request(self, send: Callable[[Client], Result], upload_bytes: int = 0) -> Result:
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
            return self._request(send)

    def folders(self) -> list[str]:
        with self._translating("list", ""):
            return list(self._request(lambda client: client.list_with_delimiter())["common_prefixes"])

    def sizes(self, folder: str) -> dict[str, int]:
        def send(client: Client) -> dict[str, int]:
            return {each["path"]: each["size"] for page in client.list(folder) for each in page}

        with self._translating("list", folder):
            return self._request(send)

    def delete(self, name: str) -> None:
        with suppress(Missing), self._translating("remove", name):
            self._request(lambda client: client.delete(name))
