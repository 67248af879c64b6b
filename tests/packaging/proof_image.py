"""The image without an engine: the Dockerfile's steps run in chroots of a minimal Debian 12."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from release import project

from tests.packaging.chroots import Machine, checked, debian, read_only
from tests.packaging.dockerfile_steps import instructions, of_the_image

ENTRYPOINT, COMMAND = (json.loads(*of_the_image(word)) for word in ("ENTRYPOINT", "CMD"))
PKI = "/etc/kubernetes/pki/etcd"
KUBEADM = f"""etcd --advertise-client-urls=https://127.0.0.2:2379 --cert-file={PKI}/server.crt
    --client-cert-auth=true --data-dir=/var/lib/etcd --feature-gates=InitialCorruptCheck=true
    --initial-advertise-peer-urls=https://127.0.0.2:2380 --initial-cluster=node=https://127.0.0.2:2380
    --key-file={PKI}/server.key --listen-client-urls=https://127.0.0.1:2379,https://127.0.0.2:2379
    --listen-metrics-urls=http://127.0.0.1:2381 --listen-peer-urls=https://127.0.0.2:2380 --name=node
    --peer-cert-file={PKI}/peer.crt --peer-client-cert-auth=true --peer-key-file={PKI}/peer.key
    --peer-trusted-ca-file={PKI}/ca.crt --snapshot-count=10000 --trusted-ca-file={PKI}/ca.crt
    --watch-progress-notify-interval=5s"""


@pytest.fixture(scope="module")
def image(tmp_path_factory: pytest.TempPathFactory) -> Path:
    stages: list[Path] = []
    for word, rest in instructions():
        if word == "FROM":
            assert rest.startswith("debian:bookworm")
            stages.append(debian(tmp_path_factory.mktemp("stage") / "root"))
        elif word == "RUN":
            checked("chroot", stages[-1], "sh", "-c", rest)
        elif word == "COPY":
            *from_stage, pattern, folder = rest.split()
            (source,) = (stages[0] if from_stage else project.ROOT).glob(pattern.lstrip("/"))
            target = stages[-1] / folder.lstrip("/")
            target.mkdir(parents=True, exist_ok=True)
            checked("cp", "-a", f"{source}/." if source.is_dir() else source, target)
    return stages[-1]


@pytest.fixture
def container(image: Path) -> Iterator[Machine]:
    for path in (image / "var/lib/etcd").iterdir():
        project.remove(path)
    with read_only(image, "var/lib/etcd") as machine:
        yield machine


def test_the_default_command_passes_the_health_check_without_root(container: Machine) -> None:
    container.user = "10001:10001"
    with container.serving(*ENTRYPOINT, *COMMAND):
        container.run(*json.loads(of_the_image("HEALTHCHECK")[0].partition("CMD ")[2]))
        assert container.sh("etcdctl --endpoints=127.0.0.2:2379 put k v; ls /var/lib/etcd") == "OK\nmember"


def test_the_command_of_etcds_documentation_runs_unchanged(container: Machine) -> None:
    flags = "--advertise-client-urls http://localhost:2379 --listen-client-urls http://0.0.0.0:2379"
    with container.serving(
        *ENTRYPOINT, "/usr/local/bin/etcd", *flags.split(), ETCD_DATA_DIR="/var/lib/etcd/x"
    ):
        assert container.sh("/usr/local/bin/etcdctl put k v; ls /var/lib/etcd") == "OK\nx"


def test_kubeadms_command_serves_and_passes_its_probes(container: Machine) -> None:
    pki = project.emptied(container.root / PKI.lstrip("/"))
    signed = ("-CA", pki / "ca.crt", "-CAkey", pki / "ca.key", "-addext", "subjectAltName=IP:127.0.0.1")
    for name in ("ca", "server", "peer"):
        request = ("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={name}")
        files = ("-keyout", pki / f"{name}.key", "-out", pki / f"{name}.crt")
        checked(*request, *files, *(() if name == "ca" else signed))
    (container.user,) = of_the_image("USER")
    with container.serving(*KUBEADM.split()):
        keys = f"--cacert={PKI}/ca.crt --cert={PKI}/peer.crt --key={PKI}/peer.key"
        assert container.sh(f"etcdctl --endpoints=https://127.0.0.1:2379 {keys} put k v") == "OK"
        for path in ("/livez", "/readyz"):
            probe = rf"exec 3<>/dev/tcp/127.0.0.1/2381; printf 'GET {path} HTTP/1.0\r\n\r\n' >&3; head -1 <&3"
            assert " 200 " in container.run("bash", "-c", probe)


def test_the_charts_scripts_find_their_tools(container: Machine) -> None:
    shutil.copytree(project.PACKAGING / "helm/pyetcd/files", container.root / "scripts")
    container.user = "10001:10001"
    member = {"ETCD_NAME": "a", "ETCD_INITIAL_ADVERTISE_PEER_URLS": "http://localhost:2380"}
    member |= {"ETCD_DATA_DIR": "/var/lib/etcd/restored", "ETCD_INITIAL_CLUSTER_TOKEN": "pyetcd"}
    with container.serving("etcd", ETCD_DATA_DIR="/var/lib/etcd/data"):
        container.sh("BACKUP_DIR=/var/lib/etcd BACKUP_KEEP=1 sh /scripts/backup.sh")
        container.sh("ETCDCTL_PASSWORD=secret sh /scripts/auth.sh")
    variables = " ".join(f"{name}={value}" for name, value in member.items())
    container.sh(f"{variables} sh /scripts/restore.sh /var/lib/etcd/snapshot-*.db")
    container.sh("ls /var/lib/etcd/restored/member")


def test_the_steward_runs_a_member_with_the_images_python(container: Machine) -> None:
    files = project.PACKAGING / "helm/pyetcd/files"
    shutil.copytree(files / "steward", container.root / "run/etcd/steward")
    container.user = "10001:10001"
    url = "http://localhost:2380"
    variables = {"ETCD_NAME": "a-0", "ETCD_DATA_DIR": "/var/lib/etcd/data", "STEWARD_NAMESPACE": "apps"}
    variables |= {"ETCD_INITIAL_ADVERTISE_PEER_URLS": url, "ETCD_INITIAL_CLUSTER": f"a-0={url}"}
    with container.serving("sh", "-c", (files / "steward.sh").read_text(), "steward", "etcd", **variables):
        assert container.sh("etcdctl put k v") == "OK"
