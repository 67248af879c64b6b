"""The launcher and the tarball's scripts, around a runtime that only points at this checkout's Python."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import sys
import sysconfig
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import yaml
from release import launcher, project, tarball

from tests.support.missing import missing
from tests.support.ports import free_port

# conda-forge's Python has this library too, although INSTSONAME names a static one.
LIBPYTHON = Path(sysconfig.get_config_var("LIBDIR"), f"libpython{sysconfig.get_python_version()}.so.1.0")
SECONDS = 90


def unpack(folder: Path, name: str, before: Path | None = None) -> Path:
    """Lay out a tarball with the runtime `name`. Modules in `before` hide the real ones."""
    if not LIBPYTHON.exists():
        missing("libpython", "this Python has no shared library: use one that was built with --enable-shared")
    runtime = folder / "lib" / "pyetcd" / name
    (runtime / "bin").mkdir(parents=True)
    (runtime / "lib").mkdir()
    (runtime / "lib" / "libpython.so").symlink_to(LIBPYTHON)
    installed = [entry for entry in sys.path if entry.startswith((sys.prefix, sys.base_prefix))]
    folders = [*([before] if before else []), project.ROOT / "src", *installed]
    (runtime / "bin" / "python3._pth").write_text("\n".join(map(str, folders)))
    tarball.add_programs(folder, runtime, "cc")
    return folder


@pytest.fixture(scope="module")
def unpacked(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack(tmp_path_factory.mktemp("launcher") / "a földer: odd", "1.0-first")


@pytest.fixture(scope="module", params=["tarball", "wheel"])
def programs(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Path:
    if request.param == "tarball":
        return request.getfixturevalue("unpacked")
    environment = tmp_path_factory.mktemp("wheel")
    (environment / "bin").mkdir()
    for name in ("pyvenv.cfg", "lib", "bin/python"):
        (environment / name).symlink_to(Path(sys.prefix, name))
    for program in project.PROGRAMS:
        shutil.copy(Path(sys.prefix, "bin", program), environment / "bin" / f"pyetcd-{program}")
        launcher.build(environment / "bin" / program)
    return environment / "bin"


def run(*command: str | Path, **options: Any) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, capture_output=True, encoding="utf-8", timeout=SECONDS, **options)


def output(*command: str | Path, **options: Any) -> str:
    done = run(*command, **options)
    assert done.returncode == 0, done.stderr
    return done.stdout


@contextmanager
def member(folder: Path, cwd: Path, **options: Any) -> Iterator[tuple[subprocess.Popen[bytes], list[str]]]:
    """Start `etcd` with closed standard streams. Yield it and the etcdctl command for it, once it serves."""
    url, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    flags = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls={peer}"]
    command = ["/bin/sh", "-c", 'exec "$0" "$@" 0<&- 1>&- 2>&-', folder / "etcd", *flags]
    etcdctl = [str(folder / "etcdctl"), f"--endpoints={url}", "--command-timeout=60s", "--dial-timeout=60s"]
    with subprocess.Popen(command, cwd=cwd, **options) as process:
        try:
            output(*etcdctl, "get", "anything")
            yield process, etcdctl
        finally:
            process.kill()


def test_a_member_is_a_program_named_etcd_whatever_surrounds_it(programs: Path, tmp_path: Path) -> None:
    for name in ("queue", "os", "encodings", "sitecustomize", "pyetcd"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('not meant for etcd')")
    foreign = dict.fromkeys(("PYTHONPATH", "PYTHONHOME", "PYTHONEXECUTABLE"), str(tmp_path))
    foreign |= {"PYTHONINSPECT": "1", "PYTHONIOENCODING": "ascii", "LC_ALL": "C", "PYTHONUTF8": "0"}
    with member(programs, tmp_path, env=foreign) as (process, etcdctl):
        about = Path(f"/proc/{process.pid}")
        assert (about / "comm").read_text() == "etcd\n"
        name, first_flag, *_ = (about / "cmdline").read_bytes().split(b"\0")
        assert (os.path.basename(name), first_flag[:9]) == (b"etcd", b"--listen-")
        assert [os.readlink(about / "fd" / stream) for stream in "012"] == [os.devnull] * 3
        process.send_signal(signal.SIGUSR1)
        output(*etcdctl, "put", "Schlüssel", "値", env=foreign, cwd=tmp_path)
        assert output(*etcdctl, "get", "Schlüssel") == "Schlüssel\n値\n"
        inherited = output(*etcdctl, "lock", "--ttl=600", "name", "/usr/bin/env", env=foreign)
        assert f"PYTHONHOME={tmp_path}\n" in inherited
        process.terminate()
        assert process.wait(SECONDS) == -signal.SIGTERM


def test_it_runs_through_a_link_of_any_name_and_passes_on_every_flag(programs: Path, tmp_path: Path) -> None:
    (tmp_path / "other").symlink_to(programs / "etcdutl")
    assert output("other", "version", env={"PATH": str(tmp_path)}).startswith("etcdutl version")
    refused = run(programs / "etcd", "-c", "pass")
    assert (refused.returncode, refused.stderr.splitlines()[0]) == (2, "flag provided but not defined: -c")


@pytest.fixture(scope="module")
def slow_etcd(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An `etcd` whose first import prints a line and then waits until its input is closed."""
    folder = tmp_path_factory.mktemp("slow")
    real = str(project.ROOT / "src" / "pyetcd")
    (folder / "pyetcd.py").write_text(f"import os; print(flush=True); os.read(0, 1); __path__ = [{real!r}]")
    return unpack(folder, "1.0-slow", before=folder) / "etcd"


@pytest.mark.parametrize(
    ("name", "as_process_1", "status"),
    [("TERM", False, -15), ("TERM", True, 2), ("INT", False, -2), ("INT", True, 2), ("USR1", False, 0)],
)
def test_signals_count_before_python_has_started(
    slow_etcd: Path, name: str, as_process_1: bool, status: int
) -> None:
    container = ["unshare", "--pid", "--fork"] if as_process_1 else []
    if run(*container, "true").returncode:
        missing("root", "a process namespace needs root")
    pipes: dict[str, Any] = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen([*container, slow_etcd, "--version"], **pipes) as process:
        assert process.stdout.readline() == b"\n"
        children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
        os.kill(int(children.read_text()) if as_process_1 else process.pid, signal.Signals[f"SIG{name}"])
        if name == "TERM":
            process.wait(SECONDS)
        _, errors = process.communicate(timeout=SECONDS)
    assert (process.returncode, errors) == (status, b"")


@pytest.mark.parametrize("folder", ["bin", "elsewhere"])
def test_an_executable_copied_alone_prints_its_remedy(unpacked: Path, tmp_path: Path, folder: str) -> None:
    copied = tmp_path / folder / "etcdctl"
    project.copy(unpacked / "etcdctl", copied)
    failed = run(copied, "version")
    assert failed.returncode == 1
    assert "needs the lib folder" in failed.stderr
    output("sh", "-c", failed.stderr.splitlines()[-1], cwd=unpacked)
    assert output(copied, "version").startswith("etcdctl version")


def test_upgrades_keep_the_running_and_the_previous_version(unpacked: Path, tmp_path: Path) -> None:
    prefix = tmp_path / "a prefix"

    def left_after_cleaning() -> list[str]:
        output(prefix / "lib/pyetcd/remove-unused")
        return sorted(path.name for path in prefix.glob("lib/pyetcd/[0-9]*"))

    output(unpacked / "install.sh", prefix)
    with member(prefix / "bin", tmp_path) as (process, etcdctl):
        assert Path(f"/proc/{process.pid}/exe").samefile(prefix / "bin/etcd")
        for name in ("2.0-second", "3.0-third"):
            output(unpack(tmp_path / name, name) / "install.sh", prefix)
        output(tmp_path / "3.0-third/install.sh", prefix)
        assert left_after_cleaning() == ["1.0-first", "2.0-second", "3.0-third"]
        assert output(*etcdctl, "put", "k", "v") == "OK\n"
    assert left_after_cleaning() == ["2.0-second", "3.0-third"]
    assert output(prefix / "bin/etcd.previous", "--version").startswith("etcd Version")


def test_a_damaged_tarball_replaces_no_program(unpacked: Path, tmp_path: Path) -> None:
    output(unpacked / "install.sh", tmp_path)
    damaged = unpack(tmp_path / "damaged", "2.0-damaged")
    (damaged / "lib/pyetcd/2.0-damaged/lib/libpython.so").unlink()
    failed = run(damaged / "install.sh", tmp_path)
    assert failed.returncode == 1
    assert "cannot load its interpreter" in failed.stderr
    assert sorted(os.listdir(tmp_path / "bin")) == list(project.PROGRAMS)
    assert output(tmp_path / "bin/etcd", "--version").startswith("etcd Version")


def test_everything_has_the_version_of_pyproject(unpacked: Path) -> None:
    assert f"(pyetcd {project.VERSION})" in output(unpacked / "etcd", "--version")
    chart = yaml.safe_load((project.PACKAGING / "helm/pyetcd/Chart.yaml").read_text())
    crate = tomllib.loads((project.ROOT / "native/Cargo.toml").read_text())["package"]
    assert chart["version"] == crate["version"] == project.VERSION
    (copied,) = re.findall(r"COPY (dist/\S+)", (project.PACKAGING / "container/Dockerfile").read_text())
    assert Path("dist", f"{tarball.NAME}.tar.gz").match(copied)


def test_the_tarballs_readme_links_to_no_file_that_it_lacks() -> None:
    readme = tarball.readme()
    assert [to for to in re.findall(r"\]\((.*?)\)", readme) if not to.startswith(("#", "https://"))] == []
    pages = re.findall(r"`(docs/.*?)` in the sources", readme)
    assert "docs/operations/upgrade.md" in pages
    assert [page for page in pages if not (project.ROOT / page).exists()] == []
