"""A store in an S3-compatible bucket: `s3://BUCKET/PREFIX?endpoint=URL&region=NAME&credentials=role`.

Keys come from the usual `AWS_*` variables. Only `credentials=role` lets the library ask the platform, for
example the instance's metadata service.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import timedelta
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qsl

from obstore.exceptions import AlreadyExistsError, BaseError
from obstore.store import S3Store

from pyetcd.archive.errors import ArchiveError, Missing, Taken
from pyetcd.former_names import renamed

if TYPE_CHECKING:
    from obstore.store import S3Config

REQUEST_TIMEOUT: Final = timedelta(minutes=2)
RETRIES: Final = 2
_PLACE: Final = re.compile(r"s3://([\w.-]+)(/[^?]*)?(?:\?(.*))?", re.ASCII)
_ENDPOINT: Final = re.compile(r"https?://([\w.-]+|\[[0-9a-fA-F:]+\])(:\d{1,5})?(/[\w./-]*)?", re.ASCII)


def _settings(query: str) -> S3Config:
    options, variables = dict(parse_qsl(query, keep_blank_values=True)), os.environ
    config: S3Config = {}
    default_endpoint = variables.get("AWS_ENDPOINT_URL_S3") or variables.get("AWS_ENDPOINT_URL")
    if endpoint := options.pop("endpoint", default_endpoint):
        if not _ENDPOINT.fullmatch(endpoint):
            raise ArchiveError("the S3 endpoint must have the form https://HOST[:PORT] or http://HOST[:PORT]")
        config["endpoint"] = endpoint
    if region := options.pop("region", ""):
        if not re.fullmatch(r"[\w.-]+", region, re.ASCII):
            raise ArchiveError("an S3 region is a name such as eu-west-1")
        config["region"] = region
    credentials = options.pop("credentials", "")
    if options or credentials not in ("", "role"):
        raise ArchiveError("the options of an S3 place are endpoint=URL, region=NAME and credentials=role")
    if not credentials:
        config["access_key_id"] = variables.get("AWS_ACCESS_KEY_ID", "").strip()
        config["secret_access_key"] = variables.get("AWS_SECRET_ACCESS_KEY", "").strip()
        if not config["access_key_id"] or not config["secret_access_key"]:
            raise ArchiveError(
                "an archive in S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "
                "or the option credentials=role"
            )
    return config


class S3Bucket:
    """Creates objects with `If-None-Match: *`, and refuses a server that ignores this condition."""

    def __init__(self, place: str) -> None:
        match = _PLACE.fullmatch(place)
        if match is None:
            raise ArchiveError("an S3 place must have the form s3://BUCKET/PREFIX, without credentials")
        config = _settings(match[3] or "")
        self._place = place.partition("?")[0].rstrip("/")
        self._overwrites: bool | None = None  # unknown before the first write
        is_plain = config.get("endpoint", "").startswith("http:")
        with self._access("open", ""):
            self._store = S3Store(
                match[1],
                prefix=(match[2] or "").strip("/") or None,
                config=config,
                client_options={"allow_http": is_plain, "timeout": REQUEST_TIMEOUT},
                retry_config={"max_retries": RETRIES},
            )

    @contextmanager
    def _access(self, verb: str, name: str) -> Iterator[None]:
        try:
            yield
        except AlreadyExistsError:
            raise Taken(f"{name} exists") from None
        except (BaseError, OSError, ValueError) as error:
            # The server's full answer may quote the access key, and members publish their last error.
            code = re.search(r"<Code>(\w+)</Code>", str(error))
            reason = code[1] if code else str(error).partition("\n")[0]
            if isinstance(error, FileNotFoundError) and reason != "NoSuchBucket":
                raise Missing(f"{name} is missing") from None
            raise ArchiveError(f"cannot {verb} {self._place}/{name}: {reason}") from None

    def create(self, name: str, parts: Sequence[bytes]) -> None:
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
            raise ArchiveError(f"the server of {self._place} lacks conditional writes (If-None-Match)")

    def _put(self, name: str, data: bytes) -> None:
        with self._access("write", name):
            self._store.put(name, data, mode="create", use_multipart=False)

    def read(self, name: str, limit: int | None = None) -> tuple[bytes, int]:
        with self._access("read", name):
            try:
                answer = self._store.get(name, options={"range": (0, limit)} if limit else {})
            except BaseError as error:
                if "InvalidRange" in str(error):  # an empty object has no first byte
                    return b"", 0
                raise
            size = answer.meta["size"]
            return bytes(answer.bytes()), size

    def folders(self) -> list[str]:
        with self._access("list", ""):
            return list(self._store.list_with_delimiter()["common_prefixes"])

    def sizes(self, folder: str) -> dict[str, int]:
        with self._access("list", folder):
            return {each["path"]: each["size"] for page in self._store.list(folder) for each in page}

    def delete(self, name: str) -> None:
        with suppress(Missing), self._access("remove", name):
            self._store.delete(name)


__getattr__ = renamed(globals(), Bucket="S3Bucket")
