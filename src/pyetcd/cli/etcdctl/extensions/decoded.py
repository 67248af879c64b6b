"""`get --decode`: prints values as the objects that they contain.

The simple format prints a YAML stream, with each key as a comment before its document. With `-w json` and `-w
yaml`, the object replaces the base64 value. A value that is not an object stays in base64.
"""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.base import gotext
from pyetcd.cli.etcdctl.formats.json import JsonPrinter
from pyetcd.cli.etcdctl.formats.output import Printer, emit
from pyetcd.cli.etcdctl.formats.simple import SimplePrinter, hex_bytes
from pyetcd.cli.exits import BAD_FEATURE, Exit
from pyetcd.proto.decoding import kubernetes
from pyetcd.proto.decoding.json_text import Json, as_object
from pyetcd.proto.lite import Message

Show = Callable[[Message], None]  # prints a RangeResponse


def shows(decoding: str, printer: Printer) -> Show:
    """Return the function that prints a `get` response. Raise Exit for an unsupported decoding or format."""
    if decoding != "k8s":
        raise Exit(BAD_FEATURE, f"unknown decoding {gotext.quote(decoding)}; the only one is k8s")
    if isinstance(printer, SimplePrinter):
        return lambda answer: _documents(answer, printer)
    if isinstance(printer, JsonPrinter):
        return lambda answer: printer.show(_objects(answer))
    raise Exit(BAD_FEATURE, "--decode is only for `--write-out=simple`, json and yaml")


def _objects(answer: Message) -> dict[str, Json]:
    shown = as_object(answer)
    if "kvs" in shown:
        shown["kvs"] = [key_value(kv) for kv in answer.children("kvs")]
    return shown


def key_value(kv: Message) -> dict[str, Json]:
    """Return the fields of a KeyValue, with the value decoded if it is an object."""
    shown = as_object(kv)
    try:
        shown["value"] = kubernetes.decode(kv.data("value"))
    except kubernetes.NoObject:
        pass
    return shown


def _documents(answer: Message, printer: SimplePrinter) -> None:
    for at, kv in enumerate(answer.children("kvs")):
        emit("---\n" if at else "")
        if not printer.values_only:
            emit(f"# {_comment(kv.data('key'), printer.hex)}\n")
        emit(_document(kv.data("value")))


def _comment(key: bytes, hexadecimal: bool) -> str:
    if hexadecimal:
        return hex_bytes(key).decode()
    text = key.decode("utf-8", "surrogateescape")
    return text if text.isprintable() else gotext.quote(text)


def _document(value: bytes) -> str:
    """Return the value's object as YAML. Fall back to text or base64, with the reason in a comment."""
    from pyetcd.proto.decoding import yaml_text

    try:
        return yaml_text.document(kubernetes.decode(value))
    except kubernetes.NoObject as reason:
        shown: Json = kubernetes.printable(value)
        return f"# {reason}\n{yaml_text.document({'base64': value} if shown is None else shown)}"
