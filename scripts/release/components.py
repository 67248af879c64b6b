"""Finds what is bundled, for the licence notices and the bill of materials."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from importlib.metadata import Distribution
from pathlib import Path
from typing import Any

from release import stages
from release.project import MACHINE, ROOT, TOOLCHAIN, VERSION, files_in, run

LICENCE_FILE = re.compile(r"licen[cs]e|copying|copyright|notice", re.IGNORECASE)
INSIDE_WHEELS = {"libuv": "uvloop", "yaml": "PyYAML"}
"""Libraries that wheels link statically without their notices. The toolchain has them for these texts."""


@dataclass(frozen=True, slots=True)
class Component:
    name: str
    version: str  # empty if unknown
    licence: str
    purl: str = ""  # the package URL, by which scanners look up vulnerabilities
    origin: str = ""  # a home page or the authors
    texts: tuple[Path, ...] = ()
    parts: tuple[Component, ...] = ()  # what a wheel says is compiled into it


OWN = Component("pyetcd", VERSION, "Apache-2.0", texts=(ROOT / "LICENSE",))


def of_runtime(runtime: Path) -> list[Component]:
    libraries = [f"lib/{path.name}" for path in (runtime / "lib").glob("*.so*")]
    return [*_conda_packages(libraries), *_wheels(stages.packages()), *of_crate()]


def of_crate() -> list[Component]:
    """Crates that run only during the build count too, because they generate code."""
    flags = ("--locked", "--format-version=1", f"--filter-platform={MACHINE}-unknown-linux-gnu")
    metadata = json.loads(run("cargo", "metadata", "--manifest-path=native/Cargo.toml", *flags))
    found = [Component("Rust's standard library", run("rustc", "--version").split()[1], "MIT OR Apache-2.0")]
    for crate in metadata["packages"]:
        if crate["source"]:
            name, version, texts = (
                crate["name"],
                crate["version"],
                _texts(Path(crate["manifest_path"]).parent),
            )
            licence = crate["license"].replace("/", " OR ")  # cargo's older form
            purl = f"pkg:cargo/{name}@{version}"
            found.append(Component(name, version, licence, purl, crate["repository"] or "", texts))
    return found


def _conda_packages(libraries: list[str]) -> Iterator[Component]:
    records = [json.loads(path.read_text()) for path in sorted(TOOLCHAIN.glob("conda-meta/*.json"))]
    unpacked = {record["name"]: Path(record["extracted_package_dir"]) for record in records}
    (linker,) = (folder for name, folder in unpacked.items() if name.startswith("ld_impl_"))
    for record in records:
        name, version, licence = record["name"], record["version"], record["license"]
        if name not in ("python", *INSIDE_WHEELS) and set(libraries).isdisjoint(record["files"]):
            continue
        folder = unpacked[name]
        texts = files_in(folder / "info" / "licenses") + files_in(folder / "share" / "licenses")
        if licence.startswith("GPL-3.0"):  # GCC's libraries bring only their exception to it
            texts.append(linker / "info" / "licenses" / "COPYING3")
        home = json.loads((folder / "info" / "about.json").read_text()).get("home", "")
        purl = f"pkg:conda/{name}@{version}?build={record['build']}&channel=conda-forge"
        if name in INSIDE_WHEELS:
            name, version, purl = f"{name} (in {INSIDE_WHEELS[name]})", "", ""
        yield Component(name, version, licence, purl, home, tuple(texts))


def _wheels(packages: Path) -> Iterator[Component]:
    for folder in sorted(packages.glob("*.dist-info")):
        about = Distribution.at(folder).metadata
        bills = [json.loads(path.read_bytes()) for path in sorted(folder.glob("sboms/*.json"))]
        declared = [about.get("License-Expression"), about.get("License")]
        declared += [_licence(bill["metadata"].get("component", {})) for bill in bills]
        licence = next(filter(None, declared), "see its text").splitlines()[0]
        parts = tuple(
            Component(
                part["name"], part["version"], _licence(part), part.get("purl", ""), part.get("author", "")
            )
            for bill in bills
            for part in bill["components"]
        )
        name, version = about["Name"], about["Version"]
        yield Component(name, version, licence, f"pkg:pypi/{name}@{version}", "", _texts(folder), parts)


def _licence(part: dict[str, Any]) -> str:
    """Return the licence of an entry in a CycloneDX bill of materials."""
    return " AND ".join(each.get("expression", "") for each in part.get("licenses", []))


def _texts(folder: Path) -> tuple[Path, ...]:
    return tuple(path for path in files_in(folder) if LICENCE_FILE.match(path.name))
