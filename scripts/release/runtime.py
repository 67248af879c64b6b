"""Assembles the runtime: the interpreter, all modules, and every library that they need except glibc.

All modules share one folder and are stored as bytecode, so an import searches once and opens one file.
"""

from __future__ import annotations

import os
import py_compile
import re
import shutil
import sys
from pathlib import Path

from release import elf
from release.project import TOOLCHAIN, VERSION, copy, files_in, remove

PYTHON = f"python3.{sys.version_info.minor}"
MODULES = f"lib/{PYTHON}"
PREFIX = "/usr/lib/pyetcd"  # stands for the real place in the libraries and in tracebacks
UNUSED = (
    *("__phello__", "_pyrepl", "config-*", "curses", "dbm", "ensurepip", "idlelib", "pydoc_data", "sqlite3"),
    *("site-packages", "test", "tkinter", "turtle*", "venv", "_sysconfigdata*conda*"),
    *("doctest.py", "imaplib.py", "mailbox.py", "pdb.py", "pydoc.py", "xmlrpc"),
    *(f"lib-dynload/{name}*" for name in ("*test", "xx", "_curses", "_interp", "_sqlite", "_tk", "_uuid")),
    "lib-dynload/readline*",  # it would also put the whole under the GPL
    "lib-dynload/_codecs_*",  # East Asian encodings
    *("bin", "pytest_pyetcd", "cffi", "pycparser*"),  # cryptography needs only cffi's backend
    "*.dist-info/RECORD",  # it has hashes of bin/, whose scripts name this checkout
)
BUILD_FILES = ("__pycache__", "*.pyi", "*.pyx", "*.px[di]", "*.[ch]", "*.cc", "*.cpp", "*.orig")
GLIBC = re.compile(r"(lib(c|dl|m|pthread|rt|util)|ld-linux-[\w-]+)\.so\.\d")


def assemble(runtime: Path, packages: Path, sources: Path, crate: Path) -> None:
    modules = runtime / MODULES
    for source in (TOOLCHAIN / MODULES, packages, sources):
        shutil.copytree(source, modules, ignore=shutil.ignore_patterns(*BUILD_FILES), dirs_exist_ok=True)
    copy(crate, modules / "pyetcd" / "_native.abi3.so")
    for path in [path for pattern in UNUSED for path in modules.glob(pattern)]:
        remove(path)
    for settings in modules.glob("_sysconfigdata*.py"):
        settings.write_text(settings.read_text().replace(f"{PREFIX}/share/zoneinfo", "/usr/share/zoneinfo"))
    _to_bytecode(modules)
    metadata = modules / f"pyetcd-{VERSION}.dist-info" / "METADATA"  # for `etcd --version`
    metadata.parent.mkdir()
    metadata.write_text(f"Metadata-Version: 2.1\nName: pyetcd\nVersion: {VERSION}\n")
    (runtime / "bin").mkdir()
    (runtime / "bin" / "python3._pth").write_text(f"../{MODULES}\n../{MODULES}/lib-dynload\n")
    copy(TOOLCHAIN / "lib" / f"lib{PYTHON}.so.1.0", runtime / "lib" / "libpython.so")
    _add_libraries(runtime / "lib")
    _trust_system_roots(runtime / "lib" / "libcrypto.so.3")


def _to_bytecode(modules: Path) -> None:
    for compiled in modules.glob("pyetcd/**/*.cpython-*.so"):
        compiled.with_name(f"{compiled.name.partition('.')[0]}.py").unlink()  # it would never be imported
    for source in sorted(modules.rglob("*.py")):
        py_compile.compile(
            str(source),
            cfile=f"{source}c",
            dfile=f"{PREFIX}/{source.relative_to(modules)}",
            doraise=True,
            invalidation_mode=py_compile.PycInvalidationMode.UNCHECKED_HASH,
        )
        source.unlink()


def _add_libraries(lib: Path) -> None:
    """Strip each shared object, copy what it links to into `lib`, and make it look there first."""
    pending = [path for path in files_in(lib) if ".so" in path.suffixes]
    while pending:
        path = pending.pop()
        needed = [name for name in elf.libraries_of(path) if not GLIBC.fullmatch(name)]
        elf.finish(path, f"$ORIGIN/{os.path.relpath(lib, path.parent)}" if needed else None)
        for name in needed:
            if not (lib / name).exists():
                copy(TOOLCHAIN / "lib" / name, lib / name)
                pending.append(lib / name)


def _trust_system_roots(libcrypto: Path) -> None:
    """Point OpenSSL's built-in paths at Debian's and SUSE's folder of certificates, and at Red Hat's file."""
    data = libcrypto.read_bytes()
    for name, system in (("certs", b"/etc/ssl/certs"), ("cert.pem", b"/etc/pki/tls/cert.pem")):
        built_in = f"{PREFIX}/ssl/{name}\0".encode()
        assert built_in in data, f"{libcrypto} does not name {built_in!r}"
        data = data.replace(built_in, system.ljust(len(built_in), b"\0"))
    libcrypto.write_bytes(data)
