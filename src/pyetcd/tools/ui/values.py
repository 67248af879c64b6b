"""Prepares values for the page: whole for the Keys view and its editor, and shortened for tables."""

from __future__ import annotations

from bisect import bisect_left
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from pyetcd import explore
from pyetcd.client.results import KeyValue
from pyetcd.explore.layout import indented_json, one_line_json
from pyetcd.proto.decoding import kubernetes
from pyetcd.tools.ui.messages import id_text

PREVIEW_BYTES: Final = 160
CONTEXT_BYTES: Final = 16  # shown before a difference
FIELDS_MAX: Final = 6  # shown for one change
FIELD_LENGTH_MAX: Final = 80
COMPARED_BYTES_MAX: Final = 200_000


@dataclass(frozen=True, slots=True)
class Source:
    """A value as the editor holds it.

    A browser's text box turns every line ending into LF, so CRLF travels as a flag. JSON with a `gap` is
    edited indented, and stored on one line with that gap after each comma and colon.
    """

    form: str
    text: str
    crlf: bool = False
    gap: str | None = None

    @classmethod
    def of(cls, value: bytes, forms: list[str]) -> Source:
        """Return a source that gives exactly this value. Text with mixed line endings is edited as bytes."""
        crlf = value.count(b"\r\n")
        if "text" not in forms or value.count(b"\r") != crlf or crlf not in (0, value.count(b"\n")):
            return cls("bytes", value.hex(" "))
        form = next(form for form in forms if form != "kubernetes")  # a stored manifest may be edited
        text = value.decode().replace("\r\n", "\n")
        for gap in ("", " ") if form == "json" else ():
            if one_line_json(text, gap) == text:
                return cls(form, indented_json(text), crlf > 0, gap)
        return cls(form, text, crlf > 0)

    def value(self) -> bytes:
        """Check the syntax, and return the bytes to store. Raises Refused."""
        if self.gap not in (None, "", " "):
            raise explore.Refused("the gap must be empty or one space")
        text = self.text if self.gap is None or self.form != "json" else one_line_json(self.text, self.gap)
        return explore.encode(text.replace("\n", "\r\n") if self.crlf else text, self.form)

    def in_form(self, form: str) -> Source:
        """Return a source with the same bytes in another form. Raises Refused."""
        try:
            value = self.value()
        except explore.Refused:
            if self.form == "bytes":
                raise
            value = replace(self, form="text").value()  # the user may be changing the form to mend this
        if form == "bytes":
            return Source.of(value, [])
        found = Source.of(value, [each for each in explore.decode(value).forms if each == "text"])
        if found.form == "bytes":
            raise explore.Refused(
                "These bytes can be edited only as bytes: they are no text, or have mixed line endings."
            )
        return replace(found, form=form)


def described(kv: KeyValue) -> dict[str, object]:
    """Describe one version of a key, with its value in the form that fits best."""
    decoded = explore.decode(kv.value)
    return {
        **kv._asdict(),
        "value": decoded,
        "lease": id_text(kv.lease),
        "size": len(kv.value),
        "preview": preview(kv.value),
        "read_only": explore.is_kubernetes(kv.key, kv.value),
        "source": Source.of(kv.value, decoded.forms),
    }


def preview(value: bytes | None) -> str | None:
    """Return the start of a value on one line, or the kind of a Kubernetes object. Its start is enough."""
    if value is None:
        return None
    if value.startswith(kubernetes.ENCRYPTED):
        return "encrypted Kubernetes object"
    if value.startswith(kubernetes.FRAME):
        return "compressed Kubernetes object"
    if value.startswith(head := kubernetes.ENVELOPE + b"\n") and len(value) > len(head):
        with suppress(kubernetes.NoObject):  # the first field has the kind, after a length of one byte
            kind = kubernetes.decode(value[: len(head) + 1 + value[len(head)]]).get("kind", "object")
            return f"Kubernetes {_printable(str(kind))}"
    start = explore.key_text(b" ".join(value[:PREVIEW_BYTES].split()))
    return start + "…" * (len(value) > PREVIEW_BYTES)


def difference(old: bytes | None, new: bytes | None, *, by_fields: bool = True) -> dict[str, object]:
    """Describe a change for a table: by its first fields if it has any, and by a part of both values."""
    fields = []
    if by_fields and old and new and old != new and max(len(old), len(new)) <= COMPARED_BYTES_MAX:
        fields = explore.changed_fields(old, new)
    skipped = _equal_start(old, new) if old and new else 0
    return {
        "old": _from(old, skipped),
        "new": _from(new, skipped),
        "same": old == new,
        "fields": [
            {"path": _short(each.path), "old": _short(each.old), "new": _short(each.new)}
            for each in fields[:FIELDS_MAX]
        ],
        "more_fields": len(fields[FIELDS_MAX:]),
    }


def _equal_start(old: bytes, new: bytes) -> int:
    """Return how many bytes to skip, so that the first difference is in sight."""
    if old == new or old.startswith((kubernetes.ENCRYPTED, kubernetes.ENVELOPE, kubernetes.FRAME)):
        return 0
    at = bisect_left(range(min(len(old), len(new))), True, key=lambda at: old[: at + 1] != new[: at + 1])
    start = at - CONTEXT_BYTES if at > 2 * CONTEXT_BYTES else 0
    return next((each for each in range(start, at) if old[each] & 0xC0 != 0x80), start)  # a whole character


def _from(value: bytes | None, start: int) -> str | None:
    return f"…{preview(value[start:])}" if value and start else preview(value)


def _short(text: str | None) -> str | None:
    return text and _printable(text[:FIELD_LENGTH_MAX]) + "…" * (len(text) > FIELD_LENGTH_MAX)


def _printable(text: str) -> str:
    return "".join(rune if rune.isprintable() else ascii(rune)[1:-1] for rune in text)
