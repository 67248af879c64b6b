"""The slow steps of a release. Each keeps its result in build/release until its inputs change."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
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


def sources() -> Path:
    """Copy src/, compile its hot modules for the bundled interpreter, and return the copy."""
    # Every source counts, because mypyc inlines constants from modules that it does not compile.
    inputs = [path for path in files_in(ROOT / "src") if path.suffix not in (".so", ".pyc")]
    inputs += [ROOT / "pyproject.toml", ROOT / "scripts" / "compile.py"]

    def build(project: Path) -> None:
        for path in inputs:
            copy(path, project / path.relative_to(ROOT))
        mypyc = _install("mypyc", ["mypy", "setuptools", "types-PyYAML", "types-protobuf"])
        run(
            sys.executable,
            project / "scripts" / "compile.py",
            PYTHONPATH=f"{mypyc}:{packages()}",
            CC=tool("gcc"),
            CFLAGS=f"-DNDEBUG -fno-strict-overflow -ffile-prefix-map={BUILD}=.",
            LDSHARED=f"{tool('gcc')} -shared",
        )

    return _cached("project", inputs, build) / "src"


def _install(name: str, requirements: list[str]) -> Path:
    """Install the locked versions of `requirements`, from wheels that run on the oldest glibc."""
    tags = [*(f"manylinux_2_{minor}" for minor in range(OLDEST_GLIBC, 16, -1)), "manylinux2014"]

    def build(target: Path) -> None:
        run(
            *(sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--root-user-action=ignore"),
            *("--only-binary=:all:", *(f"--platform={tag}_x86_64" for tag in tags)),
            *("--require-hashes", "--constraint", LOCK, "--target", target, *requirements),
        )

    return _cached(name, [ROOT / "pyproject.toml"], build)


def _cached(name: str, inputs: list[Path], build: Callable[[Path], None]) -> Path:
    """Return the folder `name`, built anew if `inputs`, the lock file or this module have changed."""
    stamp, made_of = BUILD / f"{name}.made-of", digest([*inputs, LOCK, Path(__file__)], ROOT)
    if not stamp.exists() or stamp.read_text() != made_of:
        stamp.unlink(missing_ok=True)
        build(emptied(BUILD / name))
        stamp.write_text(made_of)
    return BUILD / name
