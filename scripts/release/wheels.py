"""Builds the manylinux wheels from the same crate and compiled modules as the tarball.

* `cp314-abi3` has the sources and the crate. It runs interpreted on every CPython from 3.14 on.
* `cp315-cp315` and its like add the hot modules compiled for one Python, on which pip prefers them.

maturin writes the metadata. auditwheel checks the binaries, and only then names the platform.
"""

from __future__ import annotations

import base64
import hashlib
import re
import stat
import sys
import zipfile
from pathlib import Path

from release import bill, components, elf, launcher, licences, stages
from release.project import (
    BUILD,
    DIST,
    EPOCH,
    MACHINE,
    OLDEST_GLIBC,
    PROGRAMS,
    ROOT,
    VERSION,
    copy,
    emptied,
    files_in,
    run,
    tool,
)

INFO = f"pyetcd-{VERSION}.dist-info"
SCRIPTS = f"pyetcd-{VERSION}.data/scripts"
PLATFORM = f"manylinux_2_{OLDEST_GLIBC}_{MACHINE}"
FOLDER = BUILD / "wheels"


def tag(version: str | None) -> str:
    """Name the Python and the ABI of the wheel that is compiled for `version`, or of the interpreted one."""
    return f"cp{version}-cp{version}".replace(".", "") if version else "cp314-abi3"


def path_of(version: str | None) -> Path:
    return DIST / f"pyetcd-{VERSION}-{tag(version)}-{PLATFORM}.whl"


def build(versions: list[str]) -> None:
    shared = _shared_files(emptied(FOLDER) / "shared")
    for version in (None, *versions):
        files = shared | _compiled_modules(version) if version else shared
        unchecked = write(files, f"{tag(version)}-linux_{MACHINE}", FOLDER)
        run(
            *(sys.executable, "-m", "auditwheel", "repair", "--plat", PLATFORM, "--only-plat"),
            *("--wheel-dir", DIST, unchecked),
            PATH=elf.PATH,
            PYTHONPATH=str(stages.tools()),
            SOURCE_DATE_EPOCH=str(EPOCH),
        )


def write(files: dict[str, bytes], whole_tag: str, directory: Path) -> Path:
    """Write `files` as a wheel, with its tag and its record."""
    about = [line for line in files[f"{INFO}/WHEEL"].splitlines() if line and not line.startswith(b"Tag:")]
    files = files | {f"{INFO}/WHEEL": b"\n".join([*about, f"Tag: {whole_tag}\n".encode()])}
    target = directory / f"pyetcd-{VERSION}-{whole_tag}.whl"
    records: list[str] = []
    with zipfile.ZipFile(target, "w") as wheel:
        for name, data in files.items():
            is_binary = name.endswith(".so") or name.startswith(SCRIPTS)
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (stat.S_IFREG | (0o755 if is_binary else 0o644)) << 16
            wheel.writestr(entry, data)
            digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
            records.append(f"{name},sha256={digest},{len(data)}")
        wheel.writestr(f"{INFO}/RECORD", "\n".join([*records, f"{INFO}/RECORD,,", ""]))
    return target


def _shared_files(folder: Path) -> dict[str, bytes]:
    for path in stages.source_files():
        copy(path, folder / path.relative_to(ROOT / "src"))
    _add_binary(stages.crate(), folder / "pyetcd" / "_native.abi3.so")
    for program in PROGRAMS:
        launcher.build(FOLDER / program, compiler=tool("gcc"))
        _add_binary(FOLDER / program, folder / SCRIPTS / program)
    _add_metadata(folder)
    return _contents(folder)


def _add_metadata(folder: Path) -> None:
    maturin = stages.tools() / "bin" / "maturin"
    run(maturin, "pep517", "write-dist-info", "--interpreter", sys.executable, "--metadata-directory", folder)
    # The launchers take the names of the console scripts, and start them.
    entry_points = folder / INFO / "entry_points.txt"
    entry_points.write_text(
        re.sub(r"(?m)^(etcd\w* ?= ?pyetcd\.cli\.)", r"pyetcd-\1", entry_points.read_text())
    )
    crates = components.of_crate()
    (folder / INFO / "licenses" / "LICENSES.txt").write_text(licences.notices(crates), "utf-8")
    (emptied(folder / INFO / "sboms") / "pyetcd.cdx.json").write_text(bill.cyclonedx(crates), "utf-8")


def _compiled_modules(version: str) -> dict[str, bytes]:
    sources, folder = stages.sources(version), FOLDER / version
    for path in sources.rglob("*.so"):
        _add_binary(path, folder / path.relative_to(sources))
    return _contents(folder)


def _add_binary(source: Path, target: Path) -> None:
    copy(source, target)
    elf.finish(target)


def _contents(folder: Path) -> dict[str, bytes]:
    return {str(path.relative_to(folder)): path.read_bytes() for path in files_in(folder)}
