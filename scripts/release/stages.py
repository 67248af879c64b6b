"""The slow steps of a release. Each keeps its result in build/release until its inputs change."""

from __future__ import annotations

import os
import shutil
import sys
from pathlib import Path

from release.project import BUILD, OLDEST_GLIBC, PROJECT, ROOT, copy, digest, emptied, files_in, run, tool

EXTRAS = ("tracing", "s3")
LOCK = ROOT / "requirements.lock"


def packages() -> Path:
    """Install the Python packages that the programs import."""
    extras = [each for name in EXTRAS for each in PROJECT["optional-dependencies"][name]]
    return _install("packages", [*PROJECT["dependencies"], *extras])


def crate() -> Path:
    """Build the native crate against the oldest glibc, and return the shared object."""
    cargo_home = os.environ.get("CARGO_HOME", Path.home() / ".cargo")
    manifest = "--manifest-path=native/Cargo.toml"
    run("cargo", "fetch", "--locked", "--quiet", manifest)
    registries = sorted(Path(cargo_home).glob("registry/src/*"))
    run(
        *("cargo", "build", "--release", "--locked", "--quiet", "--features=extension-module", manifest),
        CARGO_TARGET_DIR=str(BUILD / "crate"),
        CARGO_TARGET_X86_64_UNKNOWN_LINUX_GNU_LINKER=tool("gcc"),
        CARGO_ENCODED_RUSTFLAGS="\x1f".join(f"--remap-path-prefix={each}=crates" for each in registries),
        CC=tool("gcc"),
        CFLAGS=" ".join(f"-ffile-prefix-map={each}=crates" for each in registries),
        PYO3_PYTHON=sys.executable,
    )
    return BUILD / "crate" / "release" / "lib_native.so"


def compiler() -> Path:
    """Install mypyc and the type stubs that it needs."""
    return _install("mypyc", ["mypy", "setuptools", "types-PyYAML", "types-protobuf"])


def sources() -> Path:
    """Copy src/, compile its hot modules for the bundled interpreter, and return the copy."""
    project = BUILD / "project"
    for path in files_in(project / "src"):
        if path.suffix != ".so":
            path.unlink()
    built = shutil.ignore_patterns("*.so", "__pycache__", "*.egg-info", ".*")
    shutil.copytree(ROOT / "src", project / "src", ignore=built, dirs_exist_ok=True)
    for name in ("pyproject.toml", "scripts/compile.py"):
        copy(ROOT / name, project / name)
    run(
        sys.executable,
        project / "scripts" / "compile.py",
        PYTHONPATH=f"{compiler()}:{packages()}",
        CC=tool("gcc"),
        CFLAGS=f"-DNDEBUG -fno-strict-overflow -ffile-prefix-map={BUILD}=.",
        LDSHARED=f"{tool('gcc')} -shared",
    )
    return project / "src"


def _install(name: str, requirements: list[str]) -> Path:
    """Install the locked versions of `requirements`, from wheels that run on the oldest glibc."""
    target, stamp = BUILD / name, BUILD / f"{name}.made-of"
    made_of = f"{requirements} {digest([LOCK], ROOT)}"
    if not stamp.exists() or stamp.read_text() != made_of:
        stamp.unlink(missing_ok=True)
        tags = [*(f"manylinux_2_{minor}" for minor in range(OLDEST_GLIBC, 16, -1)), "manylinux2014"]
        run(
            *(sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--root-user-action=ignore"),
            *("--only-binary=:all:", *(f"--platform={tag}_x86_64" for tag in tags)),
            *("--require-hashes", "--constraint", LOCK, "--target", emptied(target), *requirements),
        )
        stamp.write_text(made_of)
    return target
