"""Converts keys and values to text for people, and back."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection
from dataclasses import dataclass

from pyetcd.explore.documents import parse_json, parse_yaml, to_json
from pyetcd.explore.work import Refused
from pyetcd.proto.decoding import differences, kubernetes

KUBERNETES_PREFIXES = (b"/registry/", b"/kubernetes.io/", b"/openshift.io/")
_CBOR = b"\xd9\xd9\xf7"  # an API server can store custom resources in this form
_CONTROL = re.compile(rb"[\x00-\x08\x0b\x0c\x0e-\x1f]")
_WORD = re.compile(r"[!#-+\--~]+")  # printable ASCII without blanks, quotes and commas
_ESCAPE = re.compile(rb"\\(?:\\|x([0-9a-fA-F]{2}))")


@dataclass(frozen=True, slots=True)
class Decoded:
    """A value as `text` in one `form`. `forms` are all that fit the value, best first."""

    form: str
    text: str
    forms: list[str]


def key_text(key: bytes) -> str:
    r"""Return printable text for any key. Unprintable bytes become `\xNN`, and a backslash is doubled."""
    text = key.decode("utf-8", "surrogateescape").replace("\\", "\\\\")
    return text if text.isprintable() else "".join(map(_printable, text))


def key_word(key: bytes) -> str:
    """Return `key_text` for use in a sentence. It has quotes if it could pass for the sentence's own words.

    That includes any text beyond ASCII, because some letters look like a blank.
    """
    text = key_text(key)
    return text if _WORD.fullmatch(text) else '"' + text.replace('"', r"\x22") + '"'


def common_start(keys: Collection[bytes]) -> bytes:
    """Return the longest prefix of all keys that ends with a whole character."""
    first, last = min(keys), max(keys)
    end = next((at for at, byte in enumerate(first) if byte != last[at]), len(first))
    while 0 < end < len(first) and first[end] & 0xC0 == 0x80:
        end -= 1
    return first[:end]


def _printable(rune: str) -> str:
    if rune.isprintable():
        return rune
    return "".join(f"\\x{byte:02x}" for byte in rune.encode("utf-8", "surrogateescape"))


def parse_key(text: str) -> bytes:
    """Reverse `key_text`. A backslash that begins no escape stands for itself."""
    return _ESCAPE.sub(lambda match: bytes([int(match[1], 16)]) if match[1] else b"\\", utf8(text))


def utf8(text: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError as error:
        raise Refused(f"the text contains {text[error.start]!a}, which is half of a character") from None


def is_kubernetes(key: bytes, value: bytes) -> bool:
    """Return whether a Kubernetes API server has written the value. A stored manifest does not count."""
    in_registry = key.startswith(KUBERNETES_PREFIXES)
    if value.startswith((kubernetes.ENVELOPE, kubernetes.ENCRYPTED, kubernetes.FRAME)):
        return True
    if b'"apiVersion"' not in value:
        return in_registry and value.startswith(_CBOR)
    try:
        metadata = kubernetes.decode(value).get("metadata")
    except kubernetes.NoObject:
        return False
    return in_registry or (isinstance(metadata, dict) and "uid" in metadata)


def decode(value: bytes, form: str | None = None) -> Decoded:
    """Show a value in a form, by default its best. Raise Refused if the form does not fit.

    The forms are `kubernetes` (as YAML), `json` (indented), `yaml` and `text` (both exact), and `bytes`.
    """
    texts = {name: text for name, read in _READERS.items() if (text := _attempt(read, value)) is not None}
    forms = [*texts, "bytes"]
    form = form or forms[0]
    if form not in forms:
        raise Refused(f"this value cannot be shown as {form}, only as {', '.join(forms)}")
    return Decoded(form, texts[form] if form in texts else "\n".join(differences.dump_lines(value)), forms)


def encode(text: str, form: str) -> bytes:
    """Check the syntax of typed text, and return it unchanged. `bytes` takes hex digits. Raises Refused."""
    value = utf8(text)
    if form == "bytes":
        try:
            return bytes.fromhex(text)
        except ValueError:
            raise Refused("bytes must be pairs of hexadecimal digits, such as 00 ff 1a") from None
    if form == "json":
        parse_json(text)
    elif form == "yaml":
        parse_yaml(text, any_tag=True)
    elif form != "text":
        raise Refused(f"a value cannot be written as {form}, only as text, json, yaml or bytes")
    return value


def diff(old: bytes | None, new: bytes | None, *, whole: bool = False) -> list[str]:
    """Compare two values, where None is an absent one. Lines begin with `-`, `+`, a space, `@@` or `…`.

    The difference of binary values is cut short, unless it is to be `whole`.
    """
    return list(differences.change(old, new, differences.forms("k8s"), whole=whole))


def _attempt(read: Callable[[bytes], str | None], value: bytes) -> str | None:
    try:
        return read(value)
    except Refused, UnicodeError:
        return None


def _object(value: bytes) -> str | None:
    lines = differences.object_lines(value)
    return None if lines is None else "\n".join(lines)


def _json(value: bytes) -> str | None:
    tree = parse_json(value.decode())
    if not isinstance(tree, dict | list):
        return None
    return to_json(tree, "  ").encode(errors="backslashreplace").decode()  # escapes lone surrogates


def _yaml(value: bytes) -> str | None:
    text = value.decode()
    if text.lstrip().startswith(("{", "[")):
        return None
    return text if any(isinstance(tree, dict | list) for tree in parse_yaml(text, any_tag=True)) else None


def _text(value: bytes) -> str | None:
    return None if _CONTROL.search(value) else value.decode()


_READERS = {"kubernetes": _object, "json": _json, "yaml": _yaml, "text": _text}
