"""Writes the keys under a prefix to a file that an import reads back unchanged."""

from __future__ import annotations

import json
import re
from binascii import b2a_base64
from dataclasses import dataclass, field

from pyetcd.client.blocking.client import Client
from pyetcd.client.results import KeyValue
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.files import env_files, yaml_files
from pyetcd.explore.files.importing import IMPORT_BYTES_MAX, IMPORT_KEYS_MAX, check_format, guess_format
from pyetcd.explore.files.remarks import KEEP_ADVICE, STRIP_ADVICE, Remarks
from pyetcd.explore.values import is_kubernetes, key_text
from pyetcd.explore.work import Refused, Work
from pyetcd.proto.key_ranges import is_contender

_SHELL_NAME = re.compile(rb"[A-Za-z_]\w*")
_FORMAT_MARKS = {"yaml": "---\n", "env": "export "}  # for a misleading first key, such as `a=b` or `a:`


@dataclass(slots=True)
class ExportReport:
    """How many keys and bytes an export has, and its warnings. `export` fills it in for its last step."""

    count: int = 0
    size: int = 0
    warnings: list[str] = field(default_factory=list)

    @property
    def is_large(self) -> bool:
        """Whether the file exceeds the limits of `parse_import`."""
        return self.count > IMPORT_KEYS_MAX or self.size > IMPORT_BYTES_MAX


def export(
    client: Client,
    prefix: bytes = b"",
    format: str = "etcd",
    *,
    strip_prefix: bool = False,
    skip_leased: bool | None = None,
    skip_binary: bool = False,
    report: ExportReport | None = None,
) -> Work[bytes]:
    """Read the keys at one revision. Each step has the next piece of the file.

    `etcd` is the format of `etcdctl get -w json`, and holds any bytes. `json`, `yaml` and `env` raise Refused
    when they reach a key or value that is not text. The keys of locks and elections are left out unless the
    file has their whole names and their leases, by which an import recognises them. By default, so are all
    other leased keys in a format without leases. `skip_leased` decides that for any format. With
    `skip_binary`, a format for text leaves out the keys that it cannot hold, and a warning names them.

    Raises Refused if the user may read only a part of the prefix.
    """
    check_format(format)
    cursor = Cursor(client, prefix, revision=0)
    if cursor.restricted:
        raise Refused("permission denied: you may read only a part of this prefix")
    if skip_leased is None:
        skip_leased = format != "etcd"
    stripped = prefix if strip_prefix else b""
    writer = _Writer(format, cursor.revision, stripped, skip_leased, skip_binary, report or ExportReport())
    for page in cursor.pages():
        if page:
            yield cursor.progress(writer.add(page))
    yield cursor.progress(writer.finish())


class _Writer:
    """Turns keys into the pieces of one file, and fills in its report."""

    def __init__(
        self,
        format: str,
        revision: int,
        stripped: bytes,
        skip_leased: bool,
        skip_binary: bool,
        report: ExportReport,
    ) -> None:
        self._format = format
        self._stripped = stripped
        self._skip_leased = skip_leased
        self._skip_binary = skip_binary and format != "etcd"
        self._report = report
        self._remarks = Remarks()
        self._count = self._size = 0
        self._opening, self._comma = {
            "etcd": (f'{{"header":{{"revision":{revision}}},"kvs":[', ","),
            "json": ("{", ","),
        }.get(format, ("", ""))

    def add(self, page: list[KeyValue]) -> bytes:
        """Return the piece for the next keys."""
        named = [(kv.key.removeprefix(self._stripped), kv) for kv in page if self._takes(kv)]
        if not named:
            return b""
        start = self._comma if self._count else self._opening + self._mark(*named[0])
        piece = (start + _records(named, self._format)).encode()
        self._count += len(named)
        self._size += len(piece)
        return piece

    def finish(self) -> bytes:
        """Return the last piece. Raise Refused if all keys were left out."""
        closing = {"etcd": f'\n],"count":{self._count}}}\n', "json": "\n}\n"}.get(self._format, "")
        piece = (closing if self._count else self._opening + closing).encode()
        report = self._report
        report.count, report.size, report.warnings = (
            self._count,
            self._size + len(piece),
            self._remarks.warnings(),
        )
        if report.warnings and not report.count:
            raise Refused("; ".join(["no key remains to export", *report.warnings]))
        if report.is_large and self._format != "etcd":
            limits = f"{IMPORT_KEYS_MAX} keys and {IMPORT_BYTES_MAX >> 20} MiB"
            report.warnings.append(f"import reads at most {limits} in this format; choose the format etcd")
        return piece

    def _takes(self, kv: KeyValue) -> bool:
        """Return whether the key goes into the file, and note what the user must know about it."""
        add = self._remarks.add
        if is_contender(kv.key, kv.lease) and (self._format != "etcd" or self._stripped):
            add("left out {}: an imported lock or election would never be released", kv.key)
            return False
        if kv.lease and self._skip_leased:
            add("left out {}, which had a lease; " + KEEP_ADVICE, kv.key)
            return False
        name = kv.key.removeprefix(self._stripped)
        if self._skip_binary and None in (_text(name), _text(kv.value)):
            add("left out {}: only the format etcd holds bytes that are not text", kv.key)
            return False
        if not name:
            add("{} has an empty name in the file, so an import must add a prefix", kv.key)
        if is_kubernetes(kv.key, kv.value):
            add("Kubernetes objects, such as {}, need `etcdctl import --allow-kubernetes`", kv.key)
        if kv.lease and self._format != "etcd":
            add("{} had a lease, which this format does not record", kv.key)
        if self._format == "env" and not _SHELL_NAME.fullmatch(name):
            advice = "" if self._stripped else "; " + STRIP_ADVICE
            add("a shell cannot source {}: its names have only letters, digits and _" + advice, name)
        return True

    def _mark(self, name: bytes, kv: KeyValue) -> str:
        """Return what must precede the first key, so that an import recognises the format."""
        format = self._format
        if format in _FORMAT_MARKS and guess_format(_records([(name, kv)], format)) != format:
            return _FORMAT_MARKS[format]
        return ""


def _records(named: list[tuple[bytes, KeyValue]], format: str) -> str:
    if format == "etcd":
        return ",".join([_etcd_record(name, kv) for name, kv in named])
    pairs = (_texts(name, kv, format) for name, kv in named)
    if format == "json":
        return "\n  " + json.dumps(dict(pairs), ensure_ascii=False, separators=(",\n  ", ": "))[1:-1]
    if format == "yaml":
        return yaml_files.entries(pairs)
    return "".join([env_files.line(key, value) for key, value in pairs])


def _etcd_record(name: bytes, kv: KeyValue) -> str:
    """Return the line of a key. It omits the other fields if they are zero, as etcdctl does."""
    _, value, created, modified, version, lease = kv
    shown = (
        f'\n{{"key":"{b2a_base64(name, newline=False).decode()}"',
        f',"value":"{b2a_base64(value, newline=False).decode()}"' if value else "",
        f',"create_revision":{created}' if created else "",
        f',"mod_revision":{modified}' if modified else "",
        f',"version":{version}' if version else "",
        f',"lease":{lease}}}' if lease else "}",
    )
    return "".join(shown)


def _texts(name: bytes, kv: KeyValue, format: str) -> tuple[str, str]:
    """Return the name and the value as text. Raise Refused if the format cannot hold them."""
    key, value = _text(name), _text(kv.value)
    if key is None or value is None:
        raise Refused(f"{key_text(kv.key)} holds bytes that are not text; choose the format etcd")
    if format == "env" and not key:
        raise Refused(f"{key_text(kv.key)} has no name without the prefix; choose another format")
    return key, value


def _text(data: bytes) -> str | None:
    try:
        return None if 0 in data else data.decode()
    except UnicodeDecodeError:
        return None
