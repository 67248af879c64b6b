"""Collects the licence of everything that is bundled. A component without a licence text fails the build."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from importlib.metadata import Distribution
from pathlib import Path
from typing import Any

from release.project import ROOT, TOOLCHAIN, VERSION, files_in, run

LICENCE_FILE = re.compile(r"licen[cs]e|copying|copyright|notice", re.IGNORECASE)
INSIDE_WHEELS = {"libuv": "uvloop", "yaml": "PyYAML"}
"""Libraries that wheels link statically without their notices. The toolchain has them for these texts."""


@dataclass(frozen=True, slots=True)
class Component:
    name: str
    licence: str
    source: str
    texts: list[Path]
    parts: tuple[str, ...] = ()  # what a wheel says is compiled into it


def notices(libraries: list[str], packages: Path) -> str:
    """Return a list of all components, followed by each distinct licence text."""
    own = Component(f"pyetcd {VERSION}", "Apache-2.0", "", [ROOT / "LICENSE"])
    lines = ["pyetcd is distributed with these components. Their licence texts follow the list.", ""]
    users: dict[str, list[str]] = {}
    for each in (own, *_libraries(libraries), *_wheels(packages), *_crates()):
        if not each.texts and "Apache-2.0" not in each.licence.split(" OR "):  # that text is our own too
            sys.exit(f"found no licence text for {each.name}")
        lines.append(f"{each.name}: {each.licence}  {each.source}".rstrip())
        lines += [f"    {part}" for part in each.parts]
        for path in each.texts or own.texts:
            users.setdefault(path.read_text("utf-8", "replace").strip("\n"), []).append(each.name)
    for text, names in users.items():
        lines += ["", "=" * 80, *dict.fromkeys(names), "=" * 80, "", text]
    return "\n".join([*lines, ""])


def _libraries(names: list[str]) -> Iterator[Component]:
    records = [json.loads(path.read_text()) for path in sorted(TOOLCHAIN.glob("conda-meta/*.json"))]
    unpacked = {record["name"]: Path(record["extracted_package_dir"]) for record in records}
    for record in records:
        name, folder = record["name"], unpacked[record["name"]]
        if name in INSIDE_WHEELS or any(f"lib/{each}" in record["files"] for each in names):
            texts = files_in(folder / "info" / "licenses") + files_in(folder / "share" / "licenses")
            if record["license"].startswith("GPL-3.0"):  # GCC's libraries bring only their exception to it
                texts.append(unpacked["ld_impl_linux-64"] / "info" / "licenses" / "COPYING3")
            version = f"(in {INSIDE_WHEELS[name]})" if name in INSIDE_WHEELS else record["version"]
            home = json.loads((folder / "info" / "about.json").read_text()).get("home", "")
            yield Component(f"{name} {version}", record["license"], home, texts)


def _wheels(packages: Path) -> Iterator[Component]:
    for folder in sorted(packages.glob("*.dist-info")):
        about = Distribution.at(folder).metadata
        bills = [json.loads(path.read_bytes()) for path in sorted(folder.glob("sboms/*.json"))]
        declared = [about.get("License-Expression"), about.get("License")]
        declared += [_licence(bill["metadata"].get("component", {})) for bill in bills]
        licence = next(filter(None, declared), "see its text").splitlines()[0]
        parts = tuple(
            f"{part['name']} {part['version']}  {_licence(part)}  {part.get('author', '')}".rstrip()
            for bill in bills
            for part in bill["components"]
        )
        yield Component(f"{about['Name']} {about['Version']}", licence, "", _texts(folder), parts)


def _licence(part: dict[str, Any]) -> str:
    """Return the licence of an entry in a CycloneDX bill of materials."""
    return " AND ".join(each.get("expression", "") for each in part.get("licenses", []))


def _crates() -> Iterator[Component]:
    flags = ("--locked", "--format-version=1", "--filter-platform=x86_64-unknown-linux-gnu")
    yield Component("Rust's standard library", "MIT OR Apache-2.0", "", [])
    metadata = run("cargo", "metadata", "--manifest-path=native/Cargo.toml", *flags)
    for crate in json.loads(metadata)["packages"]:
        if crate["source"]:
            texts = _texts(Path(crate["manifest_path"]).parent)
            name = f"{crate['name']} {crate['version']}"
            yield Component(name, crate["license"], crate["repository"] or "", texts)


def _texts(folder: Path) -> list[Path]:
    return [path for path in files_in(folder) if LICENCE_FILE.match(path.name)]
