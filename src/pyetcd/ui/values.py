"""Prepares values for the page: whole for the Key view and its editor, and shortened for tables."""

from __future__ import annotations

from typing import Final

from pyetcd import explore
from pyetcd.client.results import KeyValue
from pyetcd.ui.messages import id_text

PREVIEW_BYTES: Final = 160


def described(kv: KeyValue, form: str | None) -> dict[str, object]:
    """Describe one version of a key, with its value in `form` or in the form that fits best."""
    decoded = explore.decode(kv.value, form)
    return {
        **kv._asdict(),
        "value": decoded,
        "lease": id_text(kv.lease),
        "size": len(kv.value),
        "read_only": explore.is_kubernetes(kv.key, kv.value),
        "source": _source(kv.value, decoded),
    }


def _source(value: bytes, decoded: explore.Decoded) -> object:
    """Return the arguments of `keys.save` that write exactly this value.

    A browser's text box turns every line ending into LF. So CRLF travels as a flag, and text with mixed
    line endings is edited as bytes.
    """
    crlf = value.count(b"\r\n")
    if "text" not in decoded.forms or value.count(b"\r") != crlf or crlf not in (0, value.count(b"\n")):
        return {"form": "bytes", "text": value.hex(" "), "crlf": False}
    form = next(form for form in decoded.forms if form != "kubernetes")  # a stored manifest may be edited
    return {"form": form, "text": value.decode().replace("\r\n", "\n"), "crlf": crlf > 0}


def preview(value: bytes | None) -> str | None:
    """Return the start of a value on one line."""
    if value is None:
        return None
    start = explore.key_text(b" ".join(value[:PREVIEW_BYTES].split()))
    return start + "…" * (len(value) > PREVIEW_BYTES)
