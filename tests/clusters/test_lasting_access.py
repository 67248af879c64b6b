"""jetcd and Kubernetes' API server keep their watches while others change."""

from __future__ import annotations

import subprocess
from contextlib import ExitStack, closing
from pathlib import Path
from urllib.request import urlopen

import pytest

import pyetcd
from tests.clusters.conftest import BUILD_SECONDS
from tests.clusters.kube_apiserver import ApiServer, Informer
from tests.clusters.libraries.installing import install_jetcd
from tests.interop.changes_of_others import change_others, enable, watch_streams
from tests.interop.servers import Etcd
from tests.support.certificates import Authority
from tests.support.ports import free_port
from tests.support.processes import Output
from tests.support.waiting import HANG_SECONDS, until

pytestmark = pytest.mark.timeout(BUILD_SECONDS)

MAPS = "/api/v1/namespaces/default/configmaps"


def metrics(url: str) -> str:
    with urlopen(f"{url}/metrics", timeout=HANG_SECONDS) as answer:
        return str(answer.read().decode())


@pytest.fixture(scope="module")
def jetcd(tmp_path_factory: pytest.TempPathFactory) -> list[str | Path]:
    return install_jetcd(tmp_path_factory.mktemp("jetcd"))


@pytest.mark.parametrize("kind", ["simple", "jwt"])
def test_jetcd_keeps_its_stream_and_resumes_after_its_password_is_set_again(
    jetcd: list[str | Path], tmp_path: Path, kind: str
) -> None:
    (tmp_path / "secret").write_bytes(b"s" * 32)
    tokens = "simple" if kind == "simple" else f"jwt,sign-method=HS256,priv-key={tmp_path}/secret"

    def arrives(value: str) -> None:
        root.put("watched", value)
        until(lambda: f"event {value}" in printed.text(), value, details=printed.text)

    with ExitStack() as stack:
        server = stack.enter_context(closing(Etcd(tmp_path, bcrypt_cost=4, auth_token=tokens)))
        root = stack.enter_context(pyetcd.connect(server.client_url, user="root:root", timeout=HANG_SECONDS))
        enable(root)
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        process = stack.enter_context(subprocess.Popen([*jetcd, server.client_url, "ann"], **pipes))
        stack.callback(process.kill)
        printed = Output(process.stdout)
        print("watch watched", file=process.stdin, flush=True)
        arrives("before")
        change_others(root)
        arrives("changed")
        assert watch_streams(metrics(server.client_url)) == 1
        root.auth.change_password("ann", "ann")
        arrives("again")
        events = [line for line in printed.text().splitlines() if line.startswith("event")]
        assert events == ["event before", "event changed", "event again"]


class ApiServerOfAnn(ApiServer):
    def _command(self, directory: Path) -> list[str | Path]:
        files = {"ca": "ca.pem", "cert": "ann.pem", "key": "ann.key"}
        own = [f"--etcd-{kind}file={directory.parent / name}" for kind, name in files.items()]
        return [*super()._command(directory), *own]


def test_the_api_server_keeps_all_its_watches(tmp_path: Path) -> None:
    """Its certificate names its user, so a new password does not concern it either."""
    authority = Authority(tmp_path)
    cert, key = authority.issue("ann", ["127.0.0.1"])
    plain, secure = f"http://127.0.0.1:{free_port()}", f"https://127.0.0.1:{free_port()}"
    flags = {"cert_file": cert, "key_file": key, "trusted_ca_file": authority.ca, "client_cert_auth": "true"}

    def arrives(name: str) -> None:
        assert kubernetes.connect().ask("POST", MAPS, {"metadata": {"name": name}})[0] == 201
        until(lambda: name in informer.names, name)

    def watchers() -> list[str]:
        wanted = ("etcd_debugging_mvcc_watcher_total", "etcd_debugging_mvcc_watch_stream_total")
        return [row for row in metrics(plain).splitlines() if row.startswith(wanted)]

    with (
        closing(Etcd(tmp_path, bcrypt_cost=4, listen_client_urls=f"{plain},{secure}", **flags)),
        pyetcd.connect(plain, user="root:root", timeout=HANG_SECONDS) as root,
    ):
        enable(root)
        with ApiServerOfAnn(tmp_path / "kubernetes", [secure]) as kubernetes:
            informer = Informer(kubernetes, MAPS)
            arrives("before")
            before = watch_streams(metrics(plain)), watchers()
            change_others(root)
            root.auth.change_password("ann", "new")
            arrives("changed")
            assert (watch_streams(metrics(plain)), watchers()) == before
