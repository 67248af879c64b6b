"""Writes the keys under a prefix to a file that `parse_import` reads back unchanged."""

from __future__ import annotations

from pyetcd.client.blocking.client import Client
from pyetcd.client.results import KeyValue
from pyetcd.decoding import json_text, yaml_text
from pyetcd.explore import env_files
from pyetcd.explore.cursor import Cursor
from pyetcd.explore.documents import to_json
from pyetcd.explore.importing import check_format
from pyetcd.explore.values import key_text
from pyetcd.explore.work import Refused, Work


def export(client: Client, prefix: bytes = b"", format: str = "etcd") -> Work[bytes]:
    """Read the keys at one revision. Each step has the next piece of the file.

    `etcd` is the format of `etcdctl get -w json`, and holds any bytes. `json`, `yaml` and `env` raise Refused
    when they reach a key or value that is not text.
    """
    check_format(format)
    cursor = Cursor(client, prefix, revision=0)
    header = f'"header":{{"revision":{cursor.revision}}}'
    opening, comma, closing = {
        "etcd": (f'{{{header},"kvs":[', ",", f'\n],"count":{cursor.total}}}\n'),
        "json": ("{", ",", "\n}\n"),
    }.get(format, ("", "", ""))
    for page in cursor.pages():
        if page:
            yield cursor.progress((opening + comma.join(_record(kv, format) for kv in page)).encode())
            opening = comma
    yield cursor.progress((closing if cursor.done else opening + closing).encode())


def _record(kv: KeyValue, format: str) -> str:
    if format == "etcd":
        return "\n" + json_text.dumps({name: field for name, field in kv._asdict().items() if field})
    key, value = _text(kv.key), _text(kv.value)
    if key is None or value is None:
        raise Refused(f"{key_text(kv.key)} holds bytes that are not text; choose the format etcd")
    if format == "json":
        return f"\n  {to_json(key)}: {to_json(value)}"
    return yaml_text.document({key: value}) if format == "yaml" else env_files.line(key, value)


def _text(data: bytes) -> str | None:
    try:
        return None if b"\0" in data else data.decode()
    except UnicodeDecodeError:
        return None
