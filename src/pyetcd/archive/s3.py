"""A store in an S3-compatible bucket: `s3://BUCKET/PREFIX?endpoint=URL&region=NAME&credentials=role`.

Keys come from the usual `AWS_*` variables. Only `credentials=role` lets the library ask the platform, for
example the instance's metadata service.
"""

from __future__ import annotations

import os
import re
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import timedelta
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qsl

from obstore.exceptions import AlreadyExistsError, BaseError
from obstore.store import S3Store

from pyetcd.archive.errors import ArchiveError, Missing, Taken
from pyetcd.archive.s3_errors import cause_of

if TYPE_CHECKING:
    from obstore.store import ClientConfig, S3Config

REQUEST_TIMEOUT: Final = timedelta(minutes=2)
RETRIES: Final = 2  # after a lost connection, a timeout, a 429 or a 5xx
CONFLICT_PAUSES_SECONDS: Final = (0.05, 0.2, 0.8)
_PLACE: Final = re.compile(r"s3://([\w.-]+)(/[^?]*)?(?:\?(.*))?", re.ASCII)
_ENDPOINT: Final = re.compile(r"https?://([\w.-]+|\[[0-9a-fA-F:]+\])(:\d{1,5})?(/[\w./-]*)?", re.ASCII)
# AWS's partitions outside amazonaws.com, which the library does not know, by how their regions begin.
_DOMAINS: Final = {
    "cn-": "amazonaws.com.cn",
    "eusc-": "amazonaws.eu",
    "eu-isoe-": "cloud.adc-e.uk",
    "us-iso-": "c2s.ic.gov",
    "us-isob-": "sc2s.sgov.gov",
    "us-isof-": "csp.hci.ic.gov",
}
_ENVIRONMENT_LOCK: Final = threading.Lock()


@contextmanager
def _without_empty_variables() -> Iterator[None]:
    """Hide the empty `AWS_*` variables while a store is opened.

    The library reads the environment itself, takes them for values, and has no setting that hides them.
    They return afterwards, because a program that embeds a member may rely on one, such as `AWS_PAGER`.
    """
    with _ENVIRONMENT_LOCK:
        empty = {
            name: text for name, text in os.environ.items() if name.startswith("AWS_") and not text.strip()
        }
        for name in empty:
            del os.environ[name]
        try:
            yield
        finally:
            os.environ.update(empty)


def _variable(name: str) -> str:
    """Return an environment variable without the white space around it.

    A value from a file often ends with a line break, on which the library panics.
    """
    value = os.environ.get(name, "").strip()
    if not value.isprintable():
        raise ArchiveError(f"{name} contains a line break or another control character")
    return value


def _settings(query: str) -> S3Config:
    """Build the library's settings from an address's query and the environment. Raises ArchiveError."""
    options = dict(parse_qsl(query, keep_blank_values=True))
    # Buckets with Object Lock require a checksum. Not all servers can delete in bulk.
    config: S3Config = {"checksum_algorithm": "SHA256", "disable_bulk_delete": True}
    default_endpoint = _variable("AWS_ENDPOINT_URL_S3") or _variable("AWS_ENDPOINT_URL")
    endpoint = options.pop("endpoint", default_endpoint)
    if endpoint:
        if not _ENDPOINT.fullmatch(endpoint):
            raise ArchiveError("the S3 endpoint must have the form https://HOST[:PORT] or http://HOST[:PORT]")
        # The library prefers the second setting, and would take it from the environment.
        config["endpoint"] = endpoint
        config["aws_endpoint_url_s3"] = endpoint
    region = options.pop("region", "") or _variable("AWS_REGION") or _variable("AWS_DEFAULT_REGION")
    if region:
        if not re.fullmatch(r"[\w.-]+", region, re.ASCII):
            raise ArchiveError("an S3 region is a name such as eu-west-1")
        config["region"] = region
        _add_partition(config, region)
    credentials = options.pop("credentials", "")
    if options or credentials not in ("", "role"):
        raise ArchiveError("the options of an S3 place are endpoint=URL, region=NAME and credentials=role")
    _add_credentials(config, may_use_role=credentials == "role")
    return config


def _add_partition(config: S3Config, region: str) -> None:
    """Add the addresses of S3 and of STS if the region is in another partition, and the user names none."""
    domain = next((domain for start, domain in _DOMAINS.items() if region.startswith(start)), None)
    if domain is None:
        return
    if "endpoint" not in config and "AWS_ENDPOINT" not in os.environ:  # the library reads that name too
        config["endpoint"] = f"https://s3.{region}.{domain}"
    if "AWS_ENDPOINT_URL_STS" not in os.environ:
        # The library's types call it `sts_endpoint`, which it refuses.
        config["endpoint_url_sts"] = f"https://sts.{region}.{domain}"  # type: ignore[typeddict-unknown-key]


def _add_credentials(config: S3Config, *, may_use_role: bool) -> None:
    """Add the keys from the environment. Raise ArchiveError if there are none, and no role may be used."""
    key = _variable("AWS_ACCESS_KEY_ID")
    secret = _variable("AWS_SECRET_ACCESS_KEY")
    if key and secret:  # the library prefers them to a role
        config["access_key_id"] = key
        config["secret_access_key"] = secret
        if token := _variable("AWS_SESSION_TOKEN"):
            config["session_token"] = token
    elif not may_use_role:
        raise ArchiveError(
            "an archive in S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "
            "or the option credentials=role"
        )


def _client_options(config: S3Config) -> ClientConfig:
    is_plain = config.get("endpoint", "").startswith("http:")
    options: ClientConfig = {"allow_http": is_plain, "timeout": REQUEST_TIMEOUT}
    bundle_path = os.environ.get("AWS_CA_BUNDLE")
    if is_plain and "access_key_id" in config:
        # No request uses TLS, but otherwise the library insists on the system's root certificates.
        options["allow_invalid_certificates"] = True
    elif bundle_path:
        options["root_certificate"] = _read_ca_bundle(bundle_path)
    return options


def _read_ca_bundle(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            bundle = file.read()
    except OSError as error:
        raise ArchiveError(f"cannot read AWS_CA_BUNDLE {path}: {error.strerror}") from None
    if b"-----BEGIN CERTIFICATE-----" not in bundle:
        raise ArchiveError(f"AWS_CA_BUNDLE {path} holds no certificate in PEM")
    return bundle


class S3Bucket:
    """Creates objects with `If-None-Match: *`, and refuses a server that ignores this condition."""

    def __init__(self, place: str) -> None:
        match = _PLACE.fullmatch(place)
        if match is None:
            raise ArchiveError("an S3 place must have the form s3://BUCKET/PREFIX, without credentials")
        bucket, prefix, query = match.groups(default="")
        self._location = place.partition("?")[0].rstrip("/")
        self._overwrites: bool | None = None  # unknown before the first write
        with _without_empty_variables():
            config = _settings(query)
            self._server = f" at {config['endpoint']}" if "endpoint" in config else ""
            with self._access("open", ""):
                self._store = S3Store(
                    bucket,
                    prefix=prefix.strip("/") or None,
                    config=config,
                    client_options=_client_options(config),
                    retry_config={"max_retries": RETRIES},
                )

    @contextmanager
    def _access(self, verb: str, name: str) -> Iterator[None]:
        """Turn the library's errors into Missing, or into an ArchiveError that names the cause."""
        try:
            yield
        except (BaseError, OSError, ValueError) as error:
            reason = cause_of(error)
            if reason == "NoSuchKey":  # any other 404 may come from a proxy that has lost its server
                raise Missing(f"{name} is missing") from None
            raise ArchiveError(f"cannot {verb} {self._location}/{name}{self._server}: {reason}") from None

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
            raise ArchiveError(f"the server of {self._location} lacks conditional writes (If-None-Match)")

    def _put(self, name: str, data: bytes) -> None:
        """Write an object unless it exists, in which case raise Taken.

        The library takes both 412 and 409 for "exists", but 409 means "not stored, try again".
        """
        with self._access("write", name):
            for pause in (*CONFLICT_PAUSES_SECONDS, None):
                try:
                    self._store.put(name, data, mode="create", use_multipart=False)
                    return
                except AlreadyExistsError as error:
                    if "status code: 409" not in str(error) or self._exists(name):
                        raise Taken(f"{name} exists") from None
                    if pause is None:
                        raise
                    time.sleep(pause)

    def _exists(self, name: str) -> bool:
        with suppress(Missing):
            self.read(name, 1)
            return True
        return False

    def read(self, name: str, limit: int | None = None) -> tuple[bytes, int]:
        with self._access("read", name):
            try:
                answer = self._store.get(name, options={"range": (0, limit)} if limit else {})
            except BaseError as error:
                # An empty object has no first byte, and some servers answer a long range with the whole.
                if not re.search("status code: 416|NotPartial", str(error)):
                    raise
                answer = self._store.get(name)
            size = answer.meta["size"]
            return bytes(answer.bytes())[:limit], size

    def folders(self) -> list[str]:
        with self._access("list", ""):
            return list(self._store.list_with_delimiter()["common_prefixes"])

    def sizes(self, folder: str) -> dict[str, int]:
        with self._access("list", folder):
            return {each["path"]: each["size"] for page in self._store.list(folder) for each in page}

    def delete(self, name: str) -> None:
        with suppress(Missing), self._access("remove", name):
            self._store.delete(name)
