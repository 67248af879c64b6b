"""The actions of the editor: checking, formatting and saving a value, and explaining a conflict."""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import replace

from pyetcd import explore
from pyetcd.explore.documents import to_json
from pyetcd.explore.fields import merge
from pyetcd.explore.layout import indented_json, indented_yaml
from pyetcd.tools.ui.context import Context
from pyetcd.tools.ui.messages import Id
from pyetcd.tools.ui.values import Source, described


def check(context: Context, *, source: Source) -> int:
    """Return the size of the value, or refuse it with the place of the mistake."""
    return len(source.value())


def convert(context: Context, *, source: Source, form: str) -> Source:
    """Return the same value in another form."""
    return source.in_form(form)


def tidy(context: Context, *, text: str, form: str) -> str:
    if form not in ("json", "yaml"):
        raise explore.Refused("Only JSON and YAML can be formatted.")
    return indented_json(text) if form == "json" else indented_yaml(text)


def save(
    context: Context,
    *,
    key: bytes,
    text: str,
    form: str,
    mod_revision: int,
    crlf: bool = False,
    gap: str | None = None,
    ttl: int | None = None,
    lease: Id | None = None,
) -> int:
    value = Source(form, text, crlf, gap).value()
    return explore.save(context.client, key, value, mod_revision=mod_revision, ttl=ttl, lease=lease or 0)


def conflict(context: Context, *, key: bytes, original: Source | None, yours: Source) -> object:
    """Compare both edits with the original. `merged` has both, if the values are JSON objects."""
    current = context.client.get(key)
    old, new = original.value() if original else None, yours.value()
    return {
        "current": current and described(current),
        "theirs": explore.diff(old, current.value if current else None, whole=True),
        "yours": explore.diff(old, new, whole=True),
        "merged": _merged(old, current.value, yours) if old and current else None,
    }


def _merged(original: bytes, theirs: bytes, yours: Source) -> object:
    with suppress(UnicodeError, explore.Refused):
        if yours.form == "json" and (found := merge(original.decode(), theirs.decode(), yours.text)):
            tree, clashes = found
            indent = re.search(r"\n([ \t]+)", yours.text)
            ending = yours.text[len(yours.text.rstrip()) :]
            source = replace(yours, text=to_json(tree, indent[1] if indent else "") + ending)
            return {"source": source, "diff": explore.diff(original, source.value()), "clashes": clashes}
    return None
