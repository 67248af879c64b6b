"""Lays out the tarball's folder and packs it."""

from __future__ import annotations

import gzip
import re
import tarfile
from pathlib import Path

from release import components, launcher, licences, runtime, stages
from release.project import (
    ARCHITECTURE,
    BUILD,
    DIST,
    EPOCH,
    PACKAGING,
    PROGRAMS,
    ROOT,
    VERSION,
    copy,
    digest,
    emptied,
    files_in,
    tool,
)

NAME = f"pyetcd-{VERSION}-linux-{ARCHITECTURE}"
TARBALL = DIST / f"{NAME}.tar.gz"
FOLDER = BUILD / "tarball"


def build() -> None:
    lay_out(stages.packages(), stages.sources(stages.BUNDLED), stages.crate())
    pack()


def lay_out(packages: Path, sources: Path, crate: Path) -> None:
    unnamed = emptied(FOLDER) / "lib" / "pyetcd" / "unnamed"
    runtime.assemble(unnamed, packages, sources, crate)
    (unnamed / "LICENSES.txt").write_text(licences.notices(components.of_runtime(unnamed)), "utf-8")
    contents = digest([*files_in(unnamed), PACKAGING / "launcher" / "launcher.c"], ROOT)
    add_programs(FOLDER, unnamed.rename(unnamed.with_name(f"{VERSION}-{contents[:12]}")), tool("gcc"))
    for source in (ROOT / "LICENSE", PACKAGING / "systemd" / "etcd.service"):
        copy(source, FOLDER / source.name)
    (FOLDER / "README.md").write_text(readme(), "utf-8")


def readme() -> str:
    """The page on installing. The other pages are not packed, so a link to one becomes its path."""
    page = (ROOT / "docs" / "install.md").read_text("utf-8")
    return re.sub(r"\[([^]]+)\]\(([\w/-]+\.md)[^)]*\)", r"\1 (`docs/\2` in the sources)", page)


def add_programs(folder: Path, runtime_folder: Path, compiler: str) -> None:
    """Add the executables and scripts, which depend on the runtime's name."""
    for program in (*PROGRAMS, "python3"):
        launcher.build(runtime_folder / "bin" / program, runtime_folder.name, compiler)
    for program in PROGRAMS:
        copy(runtime_folder / "bin" / program, folder / program)
    for script in (folder / "install.sh", runtime_folder.with_name("remove-unused")):
        copy(PACKAGING / "tarball" / script.name, script)
        script.write_text(script.read_text().replace("@RUNTIME@", runtime_folder.name))


def pack() -> None:
    packed = BUILD / TARBALL.name
    with gzip.GzipFile(packed, "wb", 8, mtime=0) as file, tarfile.open(fileobj=file, mode="w") as archive:
        archive.add(FOLDER, NAME, filter=_anonymous)
    for older in DIST.glob("pyetcd-*-linux-*.tar.gz"):  # the Dockerfile expects exactly one
        older.unlink()
    packed.replace(TARBALL)


def _anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    mode = 0o755 if entry.mode & 0o100 else 0o644
    return entry.replace(mtime=EPOCH, mode=mode, uid=0, gid=0, uname="root", gname="root", deep=False)
