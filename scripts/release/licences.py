"""Writes the licence notices of bundled components. A component without a licence text fails the build."""

from __future__ import annotations

import sys

from release.components import OWN, Component


def notices(components: list[Component]) -> str:
    """Return a list of all components, followed by each distinct licence text."""
    lines = ["pyetcd is distributed with these components. Their licence texts follow the list.", ""]
    users: dict[str, list[str]] = {}
    for each in (OWN, *components):
        if not each.texts and "Apache-2.0" not in each.licence.split(" OR "):  # that text is our own too
            sys.exit(f"found no licence text for {_title(each)}")
        lines += [_line(each), *(f"    {_line(part)}" for part in each.parts)]
        for path in each.texts or OWN.texts:
            users.setdefault(path.read_text("utf-8", "replace").strip("\n"), []).append(_title(each))
    for text, names in users.items():
        lines += ["", "=" * 80, *dict.fromkeys(names), "=" * 80, "", text]
    return "\n".join([*lines, ""])


def _title(component: Component) -> str:
    return f"{component.name} {component.version}".rstrip()


def _line(component: Component) -> str:
    return f"{_title(component)}: {component.licence}  {component.origin}".rstrip()
