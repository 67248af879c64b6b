"""The programs of docs/clients.md store and see each job once, while each member fails in turn."""

from __future__ import annotations

import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.clusters.cluster import Cluster
from tests.clusters.conftest import BUILD_SECONDS
from tests.clusters.programs import OURS
from tests.clusters.proxies import State
from tests.docs.console import blocks
from tests.go_programs import GO_OF_ETCD, go_program
from tests.support.certificates import Authority
from tests.support.pages import ROOT
from tests.support.ports import free_port
from tests.support.waiting import until

pytestmark = pytest.mark.timeout(BUILD_SECONDS)


def extract(language: str, file: Path) -> Path:
    [(_, lines)] = blocks((ROOT / "docs/clients.md").read_text(), language)
    file.write_text("\n".join(lines))
    return file


@pytest.fixture(scope="module")
def commands(tmp_path_factory: pytest.TempPathFactory) -> dict[str, list[str | Path]]:
    folder = tmp_path_factory.mktemp("programs")
    go_program("goclient")  # of the same module; it says what is missing
    build = [*GO_OF_ETCD, "build", "-ldflags=-w", "-o", folder / "jobs", extract("go", folder / "main.go")]
    subprocess.run(build, cwd=ROOT / "tests/interop/go", check=True)
    return {"go": [folder / "jobs"], "python": [sys.executable, extract("python", folder / "jobs.py")]}


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Three members that advertise a port with TLS. The programs' certificates are in `tmp_path`."""
    authority = Authority(tmp_path / "certificates")
    files = authority.ca, *authority.issue("app", [])
    for file, name in zip(files, ("ca.crt", "app.crt", "app.key"), strict=True):
        shutil.copy(file, tmp_path / name)
    cert, key = authority.issue("server", ["127.0.0.1"])
    tls = {"cert_file": cert, "key_file": key, "trusted_ca_file": authority.ca}
    cluster = Cluster(tmp_path, [OURS] * 3, proxied=True, unsafe_no_fsync=True, **tls)
    for member in cluster.members:
        url = member.flags["advertise-client-urls"] = f"https://127.0.0.1:{free_port()}"
        member.flags["listen-client-urls"] = f"{member.client_url},{url}"
    with cluster:
        yield cluster


class Programs:
    """Both programs. They get jobs of their own, and each must print those of both."""

    def __init__(
        self, commands: dict[str, list[str | Path]], cluster: Cluster, folder: Path, stack: ExitStack
    ) -> None:
        endpoints = ",".join(member.flags["advertise-client-urls"] for member in cluster.members)
        self._folder = folder
        self._keys: list[str] = []
        self._processes = {}
        for name, command in commands.items():
            with (folder / name).open("w") as output:
                process = subprocess.Popen(
                    command,
                    cwd=folder,
                    env={"ETCDCTL_ENDPOINTS": endpoints},
                    stdin=subprocess.PIPE,
                    stdout=output,
                    text=True,
                )
            self._processes[name] = stack.enter_context(process)
            stack.callback(process.kill)

    def pass_jobs(self) -> None:
        """Submit enough jobs for Go's client to try each member, and wait until they are printed."""
        for process in [*self._processes.values()] * 3:
            print(len(self._keys), file=process.stdin, flush=True)
            self._keys.append(f"/app/jobs/{len(self._keys)}")
        expected = dict.fromkeys(self._processes, sorted(self._keys))
        until(lambda: self._printed() == expected, "each job is printed once", details=self._printed)

    def _printed(self) -> dict[str, list[str]]:
        return {name: sorted((self._folder / name).read_text().split()) for name in self._processes}


@pytest.fixture
def programs(commands: dict[str, list[str | Path]], cluster: Cluster, tmp_path: Path) -> Iterator[Programs]:
    with ExitStack() as stack:
        started = Programs(commands, cluster, tmp_path, stack)
        started.pass_jobs()
        yield started


def test_they_outlast_a_cut_of_each_member(cluster: Cluster, programs: Programs) -> None:
    for member in cluster.members:
        cluster.isolate(member, State.STALLED)
        programs.pass_jobs()
        cluster.heal()
        cluster.leader()
    programs.pass_jobs()  # a late copy of a write would show here


def test_they_outlast_a_freeze_of_each_member(cluster: Cluster, programs: Programs) -> None:
    for member in cluster.members:
        member.freeze()
        programs.pass_jobs()
        member.thaw()
        cluster.leader()
    programs.pass_jobs()
