"""The image under podman. `make test-chart` runs it under kubeadm and with the chart."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography.x509.oid import ExtendedKeyUsageOID

from tests.go_programs import go_program
from tests.nodes.enclosure import ROOT, Enclosure
from tests.nodes.podman import build_image
from tests.nodes.prerequisites import need_nodes
from tests.packaging.machines import VARIABLES
from tests.support.certificates import BOTH, HOSTS, Form, issue
from tests.support.conda_programs import conda_program
from tests.support.waiting import until

SOCKET = "/run/podman.sock"
# Gives the manual's commands their engine.
DOCKER = """#!/bin/sh
[ "$1" = compose ] || exec podman "$@"
shift
exec docker-compose "$@"
"""
VOLUME = "-v etcd:/var/lib/etcd"
PUBLIC = "--listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://localhost:2379"
TLS = "--cert-file /pki/member.crt --key-file /pki/member.key --trusted-ca-file /pki/ca.crt"
MUTUAL_TLS = f"--advertise-client-urls https://a:4001 {TLS} --client-cert-auth"
SERVER_ONLY_TLS = MUTUAL_TLS.replace("member.", "server-only.")
WAITS_FOR = "health unknown: the member waits for names that do not resolve: "
HEALTHY = '{"health":"true","reason":""}'


@pytest.fixture(scope="module")
def host(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Enclosure]:
    """A machine with the image, Go's etcd and etcdctl in /opt/bin, and certificates in /opt/pki."""
    need_nodes({"/usr/lib/podman/netavark": "netavark", "/usr/lib/podman/aardvark-dns": "aardvark-dns"})
    variables = VARIABLES | {"DOCKER_HOST": f"unix://{SOCKET}"}
    with Enclosure(tmp_path_factory.mktemp("host"), variables=variables) as host:
        build_image(host)
        programs = go_program("etcd"), go_program("etcdctl"), conda_program("docker-compose")
        host.run("install", "-D", "--target-directory=/opt/bin", *programs)
        host.run("install", "/dev/stdin", "/opt/bin/docker", stdin=DOCKER)
        host.variables["PATH"] = f"/opt/bin:{host.variables['PATH']}"
        write_certificates(host.folder / "opt/pki")
        yield host


@pytest.fixture(autouse=True)
def _no_containers(host: Enclosure) -> None:
    host.sh("podman rm --all --force --time 0; podman volume rm --all")


def write_certificates(folder: Path) -> None:
    folder.mkdir()
    authority = issue(Form("ca", authority=True))
    (folder / "ca.crt").write_bytes(authority.pem)
    for name, usages in (("member", BOTH), ("server-only", [ExtendedKeyUsageOID.SERVER_AUTH])):
        issued = issue(Form(name, usages=usages, hosts=HOSTS), authority)
        (folder / f"{name}.crt").write_bytes(issued.pem)
        (folder / f"{name}.key").write_bytes(issued.key_pem)


def manuals_command(beginning: str) -> str:
    manual = (ROOT / "docs/install.md").read_text().replace("\\\n", "")
    (command,) = re.findall(rf"^    ({beginning} .*)", manual, re.MULTILINE)
    return command


def wait_for_log(host: Enclosure, text: str = "ready to serve client") -> None:
    def log() -> str:
        return host.sh("podman logs etcd 2>&1")

    until(lambda: text in log(), f"the log has {text!r}", pause_seconds=0.3, details=log)


def start(host: Enclosure, arguments: str) -> None:
    host.sh(f"podman run --detach --name etcd -v /opt/pki:/pki {arguments}")
    wait_for_log(host)


def stop(host: Enclosure) -> None:
    host.sh("podman stop --time 60 etcd")
    assert host.sh("podman inspect --format '{{.State.ExitCode}}' etcd") == "0"
    host.sh("podman rm etcd")


def health(host: Enclosure, container: str = "etcd") -> tuple[int, str]:
    """Run the health check that the image declares, and return its exit status and output."""
    (image,) = json.loads(host.sh("podman image inspect pyetcd"))
    done = host.attempt("podman", "exec", container, *image["Healthcheck"]["Test"][1:])
    return done.returncode, (done.stdout + done.stderr).strip()


def test_the_manuals_command_serves_is_healthy_and_keeps_its_data(host: Enclosure) -> None:
    host.sh(manuals_command("docker run"))
    wait_for_log(host)
    host.sh("etcdctl put k v; podman healthcheck run etcd")
    stop(host)
    host.sh(manuals_command("docker run"))
    wait_for_log(host)
    assert host.sh("etcdctl get k") == "k\nv"


@pytest.mark.parametrize("user", ["0:0", "10001:10001", "4711:4711"])
def test_any_user_needs_no_capability_and_keeps_its_data_private(host: Enclosure, user: str) -> None:
    # podman gives a new volume to its first user. Docker leaves the image's owner, as this first run does.
    host.sh(f"podman run --rm {VOLUME} --user 10001:10001 pyetcd touch used")
    start(host, f"{VOLUME} -p 2379:2379 --cap-drop ALL --read-only --user {user} pyetcd {PUBLIC}")
    assert host.sh("etcdctl put k v") == "OK"
    assert host.sh("podman exec etcd stat -c '%a %u:%g' . default.etcd") == f"1777 10001:10001\n700 {user}"
    assert health(host) == (0, HEALTHY)


def test_the_default_command_serves_only_localhost(host: Enclosure) -> None:
    start(host, "--network host pyetcd")
    assert host.sh("etcdctl put k v") == "OK"
    assert host.sh("ss -Hltn 'sport = :2379 and not src 127.0.0.1 and not src [::1]'") == ""


def test_the_volume_itself_can_be_the_data_directory(host: Enclosure) -> None:
    start(host, "--cap-drop ALL pyetcd --data-dir /var/lib/etcd")
    assert host.sh("podman exec etcd find . -mindepth 1 -maxdepth 1 -printf '%m %f'") == "700 member"


def test_with_client_certificates_it_opens_no_plain_port(host: Enclosure) -> None:
    start(host, f"-p 4001:4001 pyetcd {MUTUAL_TLS}")
    keys = "--cacert /opt/pki/ca.crt --cert /opt/pki/member.crt --key /opt/pki/member.key"
    assert host.sh(f"etcdctl --endpoints https://127.0.0.1:4001 {keys} put k v") == "OK"
    plain = "ETCDCTL_COMMAND_TIMEOUT=2s ETCDCTL_DIAL_TIMEOUT=2s etcdctl --endpoints 127.0.0.1:4001 put k v"
    assert "deadline exceeded" in host.attempt("sh", "-c", plain).stderr
    pid = host.sh("podman inspect --format '{{.State.Pid}}' etcd")
    listeners = host.sh(f"nsenter --net --target={pid} ss -Hltn 'not src 127.0.0.1 and not src [::1]'")
    assert re.findall(r":(\d+) ", listeners) == ["4001"]


def test_a_volume_goes_to_go_etcd_and_back(host: Enclosure) -> None:
    ours = f"--network host {VOLUME} pyetcd --name a"
    for key, arguments in (("first", ours), ("second", f"-v /opt/bin:/go --entrypoint /go/etcd {ours}")):
        start(host, arguments)
        host.sh(f"etcdctl put {key} v")
        stop(host)
    start(host, ours)
    assert host.sh("etcdctl get '' --prefix --keys-only").split() == ["first", "second"]


def test_a_volume_of_0_2_0_opens_unless_it_also_has_etcds_layout(host: Enclosure) -> None:
    ours = f"--network host --user 10001:10001 {VOLUME} pyetcd"
    host.sh(f"podman run --rm {ours} sh -c 'touch used; chmod 700 .'")
    start(host, f"-e ETCD_DATA_DIR=/var/lib/etcd {ours}")  # as that image's entry point did
    host.sh("etcdctl put k v")
    stop(host)
    start(host, ours)
    assert host.sh("etcdctl get k") == "k\nv"
    stop(host)
    start(host, f"-v /opt/bin:/go --entrypoint /go/etcd {ours}")
    stop(host)
    refused = host.attempt("podman", "run", "--rm", *ours.split())
    assert refused.returncode == 1
    assert "/var/lib/etcd/member and in /var/lib/etcd/default.etcd" in refused.stderr
    start(host, f"{ours} --data-dir=/var/lib/etcd")
    assert host.sh("etcdctl get k") == "k\nv"


@pytest.mark.parametrize(
    "arguments",
    [
        "--init -e ETCD_ADVERTISE_CLIENT_URLS=http://a:4001 pyetcd --host-whitelist a",
        "--entrypoint etcd pyetcd --listen-client-urls http://[::1]:1 --advertise-client-urls http://a:1",
        "pyetcd --listen-client-urls unix://socket:1 --advertise-client-urls unix://socket:1",
        "pyetcd --listen-client-http-urls http://127.0.0.1:4001",
        "pyetcd --advertise-client-urls https://a:4001 --auto-tls",
        f"pyetcd {MUTUAL_TLS}",
        f"pyetcd {SERVER_ONLY_TLS} --listen-metrics-urls http://127.0.0.1:2381",
        f"-e ETCDCTL_CERT=/pki/member.crt -e ETCDCTL_KEY=/pki/member.key pyetcd {SERVER_ONLY_TLS}",
    ],
)
def test_the_health_check_reaches_the_member(host: Enclosure, arguments: str) -> None:
    start(host, arguments)
    assert health(host) == (0, HEALTHY)


def test_with_users_the_health_check_passes_until_the_member_hangs(host: Enclosure) -> None:
    start(host, f"-p 2379:2379 pyetcd {PUBLIC}")
    host.sh("etcdctl user add root:secret; etcdctl auth enable")
    assert health(host) == (0, HEALTHY)
    host.sh("podman kill --signal STOP etcd")
    assert health(host) == (1, "the member does not answer: timed out")
    assert host.attempt("podman", "healthcheck", "run", "etcd").returncode == 1


def test_the_health_check_passes_with_nospace(host: Enclosure) -> None:
    start(host, f"-p 2379:2379 -e ETCD_QUOTA_BACKEND_BYTES=500000 pyetcd {PUBLIC}")
    host.attempt("etcdctl", "put", "k", stdin="x" * 1_000_000)
    assert "NOSPACE" in host.sh("etcdctl alarm list")
    assert health(host) == (0, HEALTHY)


@pytest.mark.parametrize(
    ("scheme", "flags"),
    [
        ("http", ""),
        ("http", "--listen-metrics-urls http://127.0.0.1:2381"),
        ("http", "--autopilot --initial-cluster-state existing"),
        ("https", TLS.replace("--", "--peer-").replace("member.", "server-only.")),
    ],
)
def test_a_member_without_a_leader_passes_only_while_it_waits_for_names(
    host: Enclosure, scheme: str, flags: str
) -> None:
    def publish(names: str) -> None:
        host.sh(f"echo 127.0.0.2 unrelated {names} >/opt/hosts")

    cluster = ",".join(f"{name}={scheme}://{name}:2380" for name in "abc")
    flags += f" --name a --initial-cluster {cluster} --initial-advertise-peer-urls {scheme}://a:2380"
    flags += f" --listen-peer-urls {scheme}://127.0.0.1:2380 --listen-client-urls http://127.0.0.1:2379"
    flags += " --advertise-client-urls http://a:2379"
    publish("a")
    host.sh(
        f"podman run -d --name etcd --network host -v /opt/pki:/pki -v /opt/hosts:/etc/hosts pyetcd {flags}"
    )
    until(lambda: health(host) == (0, f"{WAITS_FOR}b, c"), details=lambda: str(health(host)))
    publish("a b")
    assert health(host)[0] == 1
    publish("b c")
    assert health(host) == (0, f"{WAITS_FOR}a")
    host.sh("podman kill --signal STOP etcd")
    assert health(host)[0] == 1


def test_the_health_check_trusts_a_configuration_file_until_it_changes(host: Enclosure) -> None:
    host.write("/opt/settings/etcd.yml", "listen-client-urls: http://127.0.0.1:4001")
    start(host, "-v /opt/settings:/settings pyetcd --config-file /settings/etcd.yml")
    assert health(host) == (0, HEALTHY)
    host.write("/opt/settings/etcd.yml", "listen-client-urls: http://127.0.0.1:4002")
    assert health(host) == (0, "health unknown: /settings/etcd.yml has changed since the member started")


@pytest.mark.parametrize(
    ("command", "logged"),
    [
        (SERVER_ONLY_TLS, "ready to serve client"),
        ("etcd gateway start", "ready to proxy"),
        ("sh -c 'echo idle; sleep infinity'", "idle"),
    ],
)
def test_a_health_check_that_cannot_know_passes(host: Enclosure, command: str, logged: str) -> None:
    host.sh(f"podman run --detach --name etcd -v /opt/pki:/pki pyetcd {command}")
    wait_for_log(host, logged)
    status, output = health(host)
    assert status == 0
    assert output.startswith("health unknown: ")


def test_the_compose_file_makes_a_cluster_that_outlives_its_containers(host: Enclosure) -> None:
    host.spawn("podman", "system", "service", "--time=0", f"unix://{SOCKET}", log="podman.log")
    until(lambda: host.attempt("test", "-S", SOCKET).returncode == 0, "podman listens", pause_seconds=0.3)
    up = manuals_command("docker compose")
    compose = up.partition(" up")[0]

    def wait_until_healthy(*numbers: int) -> None:
        until(lambda: all(health(host, f"pyetcd-etcd{each}-1") == (0, HEALTHY) for each in numbers))

    host.sh(up)
    until(lambda: all(health(host, f"pyetcd-etcd{each}-1")[0] == 0 for each in (1, 2, 3)))
    host.sh("etcdctl put first v")
    host.sh(f"{compose} stop --timeout 30 etcd3")
    wait_until_healthy(1, 2)
    host.sh("etcdctl put k v; podman kill --signal STOP pyetcd-etcd2-1")
    until(lambda: health(host, "pyetcd-etcd1-1") == (1, '{"health":"false","reason":"RAFT NO LEADER"}'))
    host.sh(f"podman kill --signal CONT pyetcd-etcd2-1; {compose} stop --timeout 30 etcd2")
    until(lambda: health(host, "pyetcd-etcd1-1") == (0, f"{WAITS_FOR}etcd2, etcd3"))
    host.sh(f"{compose} down; {up}")
    wait_until_healthy(1, 2, 3)
    for port in (2379, 22379, 32379):
        assert host.sh(f"etcdctl --endpoints 127.0.0.1:{port} get k") == "k\nv"
