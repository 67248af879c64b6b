"""The slow steps of a release. Each keeps its result in build/release until its inputs change.

The crate uses Python's stable ABI, so one build serves all files. The hot modules are compiled once for each
Python, and the tarball shares those of its own with a wheel.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from release.project import (
    BUILD,
    MACHINE,
    OLDEST_GLIBC,
    PROJECT,
    ROOT,
    copy,
    digest,
    emptied,
    files_in,
    remove,
    run,
    tool,
)

BUNDLED = f"3.{sys.version_info.minor}"
"""The toolchain's Python, which the tarball contains."""
OTHERS = {"3.15": "python=3.15.1=*_cp315"}
"""They only compile and try the wheels."""
PYTHONS = sorted([BUNDLED, *OTHERS])
HELM = "kubernetes-helm=4.2.0"
EXTRAS = PROJECT["optional-dependencies"]
LOCK = ROOT / "requirements.lock"


def compile_all(versions: Iterable[str]) -> None:
    """Build the crate beside the hot modules, because each has long stretches on one core."""
    print("building the crate and the hot modules: the first time, this takes many minutes", flush=True)
    with ThreadPoolExecutor() as pool:
        building = pool.submit(crate)
        for version in versions:
            sources(version)
        building.result()


def packages() -> Path:
    """Install the Python packages that the programs import."""
    return _from_pypi("packages", [*PROJECT["dependencies"], *EXTRAS["tracing"], *EXTRAS["buckets"]])


def tools() -> Path:
    """Install the Python packages that these scripts use."""
    return _from_pypi("tools", ["maturin", *EXTRAS["release"]])


def python(version: str) -> Path:
    if version == BUNDLED:
        return Path(sys.executable)
    return _from_conda(f"python-{version}", OTHERS[version]) / "bin" / "python3"


def helm() -> Path:
    return _from_conda("helm", HELM) / "bin" / "helm"


def pip_install(interpreter: Path, *arguments: str | Path) -> None:
    """Install from wheels only, so that no compiler is needed."""
    flags = ("--quiet", "--root-user-action=ignore", "--only-binary=:all:")
    run(sys.executable, "-m", "pip", "--python", interpreter, "install", *flags, *arguments)


def crate() -> Path:
    """Build the native crate against the oldest glibc, and return the shared object."""
    cargo_home = os.environ.get("CARGO_HOME", Path.home() / ".cargo")
    manifest = "--manifest-path=native/Cargo.toml"
    run("cargo", "fetch", "--locked", "--quiet", manifest)
    registries = sorted(Path(cargo_home).glob("registry/src/*"))
    run(
        *("cargo", "build", "--release", "--locked", "--quiet", "--features=extension-module", manifest),
        **{f"CARGO_TARGET_{MACHINE.upper()}_UNKNOWN_LINUX_GNU_LINKER": tool("gcc")},
        CARGO_TARGET_DIR=str(BUILD / "crate"),
        CARGO_ENCODED_RUSTFLAGS="\x1f".join(f"--remap-path-prefix={each}=crates" for each in registries),
        CC=tool("gcc"),
        CFLAGS=" ".join(f"-ffile-prefix-map={each}=crates" for each in registries),
        PYO3_PYTHON=sys.executable,
    )
    return BUILD / "crate" / "release" / "lib_native.so"


def source_files() -> list[Path]:
    return [path for path in files_in(ROOT / "src") if path.suffix not in (".so", ".pyc")]


def sources(version: str) -> Path:
    """Copy src/, compile its hot modules for a Python, and return the copy."""
    # Every source counts, because mypyc inlines constants from modules that it does not compile.
    inputs = [*source_files(), ROOT / "pyproject.toml", ROOT / "scripts" / "compile.py", LOCK]
    compiler = {
        "CC": tool("gcc"),
        "CCACHE_DISABLE": "1",  # a release is built from nothing
        "CFLAGS": f"-DNDEBUG -fno-strict-overflow -ffile-prefix-map={BUILD}=.",
        "LDSHARED": f"{tool('gcc')} -shared",
    }

    def build(project: Path) -> None:
        print(f"compiling the hot modules for Python {version}", flush=True)
        remove(project)
        for path in inputs:
            copy(path, project / path.relative_to(ROOT))
        needed = ["mypy", "setuptools", "types-PyYAML", "types-protobuf"]
        search = f"{_from_pypi(f'mypyc-{version}', needed, version)}:{packages()}"
        run(python(version), project / "scripts" / "compile.py", PYTHONPATH=search, **compiler)

    return _cached(f"project-{version}", f"{digest(inputs, ROOT)} {compiler}", build) / "src"


def _from_pypi(name: str, requirements: list[str], version: str = BUNDLED) -> Path:
    """Install the locked versions of `requirements`, from wheels that run on the oldest glibc."""
    tags = [*(f"manylinux_2_{minor}" for minor in range(OLDEST_GLIBC, 11, -1)), "manylinux2014"]
    flags = [*(f"--platform={tag}_{MACHINE}" for tag in tags), "--require-hashes", f"--constraint={LOCK}"]

    def build(target: Path) -> None:
        pip_install(python(version), "--no-compile", *flags, "--target", emptied(target), *requirements)

    return _cached(name, f"{digest([LOCK], ROOT)} {requirements} {flags}", build)


def _from_conda(name: str, package: str) -> Path:
    def build(prefix: Path) -> None:
        remove(prefix)
        flags = ("--yes", "--override-channels", "--channel=conda-forge", "--no-pyc")
        run("micromamba", "create", *flags, "--prefix", prefix, package)

    return _cached(name, package, build)


def _cached(name: str, made_of: str, build: Callable[[Path], None]) -> Path:
    """Return the folder `name`, built anew unless its last build succeeded with the same `made_of`."""
    stamp = BUILD / f"{name}.made-of"
    if not stamp.exists() or stamp.read_text() != made_of:
        stamp.unlink(missing_ok=True)
        build(BUILD / name)
        stamp.write_text(made_of)
    return BUILD / name
