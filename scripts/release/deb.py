"""Builds the Debian package from the tarball's folder and packaging/debian."""

from __future__ import annotations

import gzip
import hashlib
import os
import shutil
from pathlib import Path

from release.project import (
    ARCHITECTURE,
    BUILD,
    DIST,
    EPOCH,
    PACKAGING,
    PROGRAMS,
    VERSION,
    copy,
    emptied,
    files_in,
    run,
)
from release.tarball import FOLDER

PACKAGE = DIST / f"pyetcd_{VERSION}_{ARCHITECTURE}.deb"
DEBIAN = PACKAGING / "debian"
COMPLETIONS = {
    "bash": "bash-completion/completions/{}",
    "zsh": "zsh/vendor-completions/_{}",
    "fish": "fish/vendor_completions.d/{}.fish",
}


def build(folder: Path = FOLDER, package: Path = PACKAGE, version: str = VERSION) -> None:
    """Package an unpacked tarball."""
    root = emptied(BUILD / "deb")
    (runtime,) = folder.glob("lib/pyetcd/[0-9]*")
    shutil.copytree(folder / "lib", root / "usr/lib")
    for program in PROGRAMS:
        copy(folder / program, root / "usr/bin" / program)
    copy(DEBIAN / "etcd.service", root / "lib/systemd/system/etcd.service")
    copy(DEBIAN / "default", root / "usr/share/pyetcd/default")
    copy(runtime / "LICENSES.txt", root / "usr/share/doc/pyetcd/copyright")
    copy(folder / "README.md", root / "usr/share/doc/pyetcd/README.md")
    _add_help(root / "usr/share", runtime / "bin")
    _add_control(root, {"@VERSION@": version, "@ARCHITECTURE@": ARCHITECTURE, "@RUNTIME@": runtime.name})
    for path in (root, *root.rglob("*")):
        path.chmod(0o755 if path.stat().st_mode & 0o100 else 0o644)
        os.utime(path, (EPOCH, EPOCH))
    flags = ("--root-owner-group", "-Zgzip", "-z6")  # Debian 10 cannot read Ubuntu's default, zstd
    run("dpkg-deb", *flags, "--build", root, package, SOURCE_DATE_EPOCH=str(EPOCH))


def _add_help(share: Path, programs: Path) -> None:
    run(programs / "python3", "scripts/man_pages.py", share / "man/man1")
    for page in files_in(share / "man"):
        page.with_suffix(".1.gz").write_bytes(gzip.compress(page.read_bytes(), mtime=0))
        page.unlink()
    for shell, pattern in COMPLETIONS.items():
        (share / pattern).parent.mkdir(parents=True)
        for program in ("etcdctl", "etcdutl"):
            (share / pattern.format(program)).write_text(run(programs / program, "completion", shell))


def _add_control(root: Path, values: dict[str, str]) -> None:
    files = files_in(root)
    values = values | {"@SIZE@": str(sum(path.stat().st_size // 1024 + 1 for path in files))}
    for name in ("control", "postinst", "prerm", "postrm"):
        target = root / "DEBIAN" / name
        copy(DEBIAN / name, target)
        for placeholder, value in values.items():
            target.write_text(target.read_text().replace(placeholder, value))
    sums = (f"{hashlib.md5(path.read_bytes()).hexdigest()}  {path.relative_to(root)}\n" for path in files)
    (root / "DEBIAN/md5sums").write_text("".join(sums))
