"""The tarball in a read-only root that has only AlmaLinux 8's glibc 2.28, run by a user without a name."""

from __future__ import annotations

import hashlib
import os
import shutil
import signal
import stat
from collections.abc import Iterator

import pytest
from release import project, tarball
from release.tarball import TARBALL

from tests.nodes.prerequisites import need_nodes
from tests.packaging.machines import Machine, read_only

IMPORT_ALL = """
import importlib, pathlib, sys
import cryptography.x509, grpc, obstore, opentelemetry.sdk.trace, yaml._yaml
modules, extensions = map(pathlib.Path, sys.path)
names = [path.name for path in extensions.iterdir()]
own = [path for path in modules.glob("pyetcd/**/*") if path.suffix in (".pyc", ".so")]
names += [str(path.relative_to(modules)) for path in own]
for name in names:
    try:
        importlib.import_module(name.split(".")[0].removesuffix("/__init__").replace("/", "."))
    except ModuleNotFoundError as error:
        assert "pytest" in error.name, error
print(sys.modules["pyetcd.store.mvcc.store"].__file__)
"""


@pytest.fixture(scope="module")
def bare(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    need_nodes({})
    root = tmp_path_factory.mktemp("bare") / "root"
    sysroot = project.TOOLCHAIN / f"{project.MACHINE}-conda-linux-gnu" / "sysroot"
    shutil.copytree(sysroot / "lib64", root / "lib64", symlinks=True)
    (root / "lib").symlink_to("lib64")  # arm64 has its loader there
    assert (root / "lib64/libc-2.28.so").exists()
    for name in ("bin", "data", "dev", "etc"):
        (root / name).mkdir()
    (root / "etc/hosts").write_text("127.0.0.1 localhost\n")
    os.mknod(root / "dev/null", stat.S_IFCHR, os.makedev(1, 3))
    (root / "dev/null").chmod(0o666)
    os.chown(root / "data", 4711, 4711)
    project.run("tar", "-C", root, "-xf", TARBALL)
    folder = root / tarball.NAME
    for program in [*(folder / name for name in project.PROGRAMS), *folder.glob("lib/*/*/bin/python3")]:
        (root / "bin" / program.name).symlink_to("/" / program.relative_to(root))
    with read_only(root, writable="data", user="4711:4711") as machine:
        yield machine


def test_it_serves_survives_sigkill_and_restores_a_snapshot(bare: Machine) -> None:
    with bare.serving("etcd", "--data-dir=/data/first", stop=signal.SIGKILL):
        bare.run("etcdctl", "put", "k", "v")
    with bare.serving("etcd", "--data-dir=/data/first"):
        assert bare.run("etcdctl", "get", "k") == "k\nv"
        bare.run("etcdctl", "snapshot", "save", "/data/saved.db")
    bare.run("etcdutl", "snapshot", "restore", "/data/saved.db", "--data-dir=/data/second")
    with bare.serving("etcd", "--data-dir=/data/second"):
        assert bare.run("etcdctl", "get", "k") == "k\nv"


def test_a_configuration_file_certificates_and_passwords_need_nothing_more(bare: Machine) -> None:
    url = "https://127.0.0.1:2379"
    (bare.root / "data/etcd.yml").write_text(
        f"data-dir: /data/secure\nlisten-client-urls: {url}\nadvertise-client-urls: {url}\n"
        "client-transport-security: {auto-tls: true}\n"
    )
    etcdctl = ("etcdctl", f"--endpoints={url}", "--insecure-skip-tls-verify")
    with bare.serving("etcd", "--config-file=/data/etcd.yml"):
        bare.run(*etcdctl, "user", "add", "root:secret")
        bare.run(*etcdctl, "auth", "enable")
        assert bare.run(*etcdctl, "--user=root:secret", "put", "k", "v") == "OK"


def test_every_module_loads_and_the_hot_ones_are_compiled(bare: Machine) -> None:
    assert bare.run("python3", "-c", IMPORT_ALL).endswith(".so")
    assert "/usr/share/zoneinfo" in bare.run("python3", "-c", "import zoneinfo; print(zoneinfo.TZPATH)")
    assert f"(pyetcd {project.VERSION})" in bare.run("etcd", "--version")
    assert "slow" not in bare.run("etcd", "--version")


def test_it_carries_data_files_and_licences_but_no_path_of_this_machine(bare: Machine) -> None:
    files = project.files_in(bare.root / tarball.NAME)
    data = project.run("git", "ls-files", "src/pyetcd", ":!*.py", ":!*.pyi").split()
    assert {os.path.basename(name) for name in data} <= {path.name for path in files}
    assert [path for path in files if bytes(project.BUILD) in path.read_bytes()] == []
    (notices,) = (path.read_text() for path in files if path.name == "LICENSES.txt")
    for text in ("PYTHON SOFTWARE FOUNDATION", "GCC RUNTIME LIBRARY EXCEPTION", "\nrustls ", "\nuvloop "):
        assert text in notices
    assert hashlib.sha256(TARBALL.read_bytes()).hexdigest() in (project.DIST / "SHA256SUMS").read_text()
