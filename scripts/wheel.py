"""Build the wheels in dist/, and test each in a clean environment that has no Rust or C compiler.

There are two wheels, because the crate works across Python versions and mypyc's output does not:

* `cp311-abi3` has the Python sources and the native crate, which uses Python's stable ABI. It runs
  interpreted on every CPython from 3.11 on.
* `cp311-cp311` adds the hot rooms compiled by mypyc for one Python version, on which pip prefers it. To build
  it for another version, run this script with that Python.

The platform tag names the newest glibc version that any of the shared objects requires.
"""

from __future__ import annotations

import argparse
import base64
import hashlib
import os
import re
import stat
import subprocess
import sys
import sysconfig
import tempfile
import zipfile
from pathlib import Path

from compile import PRODUCT, ROOT, SOURCE
from release import launcher
from release.project import DIST, PROGRAMS, PROJECT, VERSION

INFO = f"pyetcd-{VERSION}.dist-info"
SCRIPTS = f"pyetcd-{VERSION}.data/scripts"
NATIVE = ".abi3.so"
OLDEST_GLIBC = 17  # manylinux2014
_GLIBC = re.compile(rb"GLIBC_2\.(\d+)\0")


def native_wheel(directory: Path) -> Path:
    """Build the interpreted wheel with maturin."""
    environment = {**os.environ, "VIRTUAL_ENV": sys.prefix}
    environment.pop("CONDA_PREFIX", None)
    maturin = Path(sys.prefix) / "bin" / "maturin"
    command = [str(maturin), "build", "--release", "--locked", "--quiet", "--out", str(directory)]
    subprocess.run(command, cwd=ROOT, env=environment, check=True)
    (made,) = directory.glob("*.whl")
    with zipfile.ZipFile(made) as wheel:
        objects = [name for name in wheel.namelist() if name.endswith(".so")]
    assert len(objects) == 1, f"one shared object belongs in there, not {objects}"
    assert objects[0].endswith(NATIVE), objects
    return made


def with_launchers(native: Path) -> dict[str, bytes]:
    """Return the files of maturin's wheel, with the launcher in front of each console script."""
    with zipfile.ZipFile(native) as wheel:
        files = {name: wheel.read(name) for name in wheel.namelist() if name != f"{INFO}/RECORD"}
    for program in PROGRAMS:
        launcher.build(native.with_name(program))
        files[f"{SCRIPTS}/{program}"] = native.with_name(program).read_bytes()
    entry_points = f"{INFO}/entry_points.txt"
    files[entry_points] = re.sub(rb"(?m)^(etcd\w* ?= ?pyetcd\.cli\.)", rb"pyetcd-\1", files[entry_points])
    return files


def compiled_modules() -> dict[str, bytes]:
    objects = sorted(path for path in SOURCE.rglob("*.so") if not path.name.endswith(NATIVE))
    made_for = sysconfig.get_config_var("EXT_SUFFIX")
    assert all(path.name.endswith(made_for) for path in objects), "compiled for another Python"
    assert len(objects) > len(PRODUCT.sources()), "every hot module, and what they share"
    return {str(path.relative_to(SOURCE)): path.read_bytes() for path in objects}


def write_wheel(files: dict[str, bytes], python_and_abi: str) -> Path:
    """Write `files` as a wheel in dist/, with its tag and its record."""
    binaries = {name for name in files if name.endswith(".so") or name.startswith(SCRIPTS)}
    glibc = max(OLDEST_GLIBC, *(int(minor) for name in binaries for minor in _GLIBC.findall(files[name])))
    tag = f"{python_and_abi}-manylinux_2_{glibc}_{os.uname().machine}"
    about = [line for line in files[f"{INFO}/WHEEL"].splitlines() if line and not line.startswith(b"Tag:")]
    files = files | {f"{INFO}/WHEEL": b"\n".join([*about, f"Tag: {tag}\n".encode()])}
    target = DIST / f"pyetcd-{VERSION}-{tag}.whl"
    records: list[str] = []
    with zipfile.ZipFile(target, "w", zipfile.ZIP_DEFLATED) as wheel:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name, (2000, 1, 1, 0, 0, 0))
            entry.external_attr = (stat.S_IFREG | (0o755 if name in binaries else 0o644)) << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
            digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
            records.append(f"{name},sha256={digest},{len(data)}")
        wheel.writestr(f"{INFO}/RECORD", "\n".join([*records, f"{INFO}/RECORD,,", ""]))
    return target


def oldest_packages() -> list[str]:
    """The oldest versions that pyproject.toml promises to work with."""
    return [requirement.replace(">=", "==") for requirement in PROJECT["dependencies"]]


def prove(wheel: Path, packages: list[str]) -> None:
    """Install the wheel and `packages` without a compiler, and run the smoke test."""
    with tempfile.TemporaryDirectory(prefix="pyetcd-wheel-") as made:
        place = Path(made)
        python = place / "venv" / "bin" / "python"
        environment = {"PATH": f"{python.parent}:/nowhere", "HOME": made, "LANG": "C.UTF-8"}
        environment |= {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
        subprocess.run([sys.executable, "-m", "venv", str(place / "venv")], check=True)
        install = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--only-binary=:all:"]
        subprocess.run([str(python), *install, str(wheel), *packages], check=True, env=environment, cwd=made)
        smoke = Path(__file__).with_name("smoke.py")
        expected = "interpreted" if "-abi3-" in wheel.name else "compiled"
        subprocess.run([str(python), "-I", str(smoke), expected], check=True, env=environment, cwd=made)
        examples = Path(__file__).with_name("client_examples.py")
        subprocess.run([str(python), "-I", str(examples)], check=True, env=environment, cwd=made)


def main() -> None:
    parser = argparse.ArgumentParser(description="Make the wheels in dist/ and prove them.")
    parser.add_argument("--skip-proof", action="store_true", help="only make them")
    arguments = parser.parse_args()
    if not PRODUCT.is_compiled() or PRODUCT.stale():
        sys.exit("make setup comes first: the hot rooms have to be compiled")
    DIST.mkdir(exist_ok=True)
    for older in DIST.glob("*.whl"):
        older.unlink()
    with tempfile.TemporaryDirectory(prefix="pyetcd-wheel-") as made:
        files = with_launchers(native_wheel(Path(made)))
    python = f"cp{sys.version_info.major}{sys.version_info.minor}"
    wheels = [write_wheel(files, "cp311-abi3"), write_wheel(files | compiled_modules(), f"{python}-{python}")]
    for wheel, packages in zip(wheels, (oldest_packages(), []), strict=True):
        print(f"{wheel.relative_to(ROOT)} ({wheel.stat().st_size >> 10} KiB)", flush=True)
        if not arguments.skip_proof:
            prove(wheel, packages)


if __name__ == "__main__":
    main()
