"""The chart at work: Helm installs it under a real control plane, and its pods run as processes."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path

import pytest
import yaml

from tests.chart.control_plane import Namespace, control_plane
from tests.chart.fake_kubelet import Kubelet
from tests.chart.helm import CHART, EVERYTHING, Object, Refused, helm, render
from tests.chart.pod_processes import claimed_folder
from tests.clusters.cluster import until
from tests.clusters.kube_apiserver import ApiServer
from tests.interop.authority import Authority
from tests.missing import missing

SECONDS = 180
PASSWORD = "it's $(NAME): two words"
ROOT = ("--user=root", f"--password={PASSWORD}")
PATIENT = ("--dial-timeout=30s", "--command-timeout=30s")
# A busy test machine must not cause elections.
STEADY = {"ETCD_ELECTION_TIMEOUT": 3000}
CLAIM = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}

_numbers = count()


class Site:
    """A namespace with a kubelet, and what an operator does there."""

    def __init__(self, server: ApiServer, kubeconfig: Path, directory: Path) -> None:
        self.api = Namespace(server, f"apps-{next(_numbers)}")
        self.authority = Authority(directory / "authority")
        self.kubelet = Kubelet(self.api, directory)
        self.login: tuple[str, ...] = ()
        self._kubeconfig = kubeconfig
        self._directory = directory

    def helm(self, *arguments: str | Path, values: Object | None = None) -> None:
        helm(*arguments, f"--namespace={self.api.name}", values=values, kubeconfig=self._kubeconfig)

    def apply(self, values: Object, release: str = "store") -> None:
        """Install or upgrade, and issue the certificates as cert-manager would."""
        values = values | {"environment": STEADY | values.get("environment", {})}
        for thing in render(values, release, self.api.name).values():
            if thing["kind"] == "Certificate" and not self.api.get(f"secrets/{thing['spec']['secretName']}"):
                spec = thing["spec"]
                self.issue(spec["secretName"], spec.get("commonName", ""), spec["dnsNames"])
        self.helm("upgrade", "--install", release, CHART, values=values)

    def issue(self, secret: str, common_name: str, hosts: list[str]) -> None:
        files = (*self.authority.issue(common_name, hosts, file=secret), self.authority.ca)
        texts = dict(zip(("tls.crt", "tls.key", "ca.crt"), map(Path.read_text, files), strict=True))
        self.api.create("secrets", secret, stringData=texts)

    def until(self, happened: Callable[[], object], what: str) -> None:
        def checked() -> bool:
            self.kubelet.check()
            return bool(happened())

        until(checked, f"{what}; the logs are in {self._directory}", SECONDS)

    def settle(self, replicas: int, release: str = "store") -> dict[str, int]:
        """Wait until the pods are current and ready, and check that they are the voters. Return their IDs."""
        names = {f"{release}-{number}" for number in range(replicas)}

        def is_settled() -> bool:
            pods = {
                name: pod
                for name, pod in self.kubelet.pods.copy().items()
                if re.fullmatch(rf"{release}-\d+", name)
            }
            if pods.keys() != names or not all(pod.is_ready for pod in pods.values()):
                return False
            now = self.api.get(f"statefulsets/{release}")
            revisions = {
                pod.object["metadata"]["labels"]["controller-revision-hash"] for pod in pods.values()
            }
            is_seen = now["status"]["observedGeneration"] == now["metadata"]["generation"]
            return is_seen and revisions == {now["status"]["updateRevision"]}

        self.until(is_settled, f"{replicas} ready pods")
        members = json.loads(self.ctl(f"{release}-0", "member", "list", "-w", "json"))["members"]
        assert sorted((each["name"], each.get("isLearner")) for each in members) == [
            (name, None) for name in sorted(names)
        ]
        assert all(self.kubelet.pods[name].passes("livenessProbe") for name in names)
        return {each["name"]: each["ID"] for each in members}

    def ctl(self, pod: str, *arguments: str) -> str:
        done = self.kubelet.pods[pod].execute("etcdctl", *PATIENT, *self.login, *arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def value(self, pod: str, key: str) -> str:
        return self.ctl(pod, "get", key, "--print-value-only").strip()

    def crash(self, pod: str) -> None:
        self.kubelet.held.add(pod)
        self.until(lambda: pod not in self.kubelet.pods, f"the end of {pod}")

    def delete_claim(self, pod: str) -> None:
        self.api.delete(f"persistentvolumeclaims/data-{pod}")
        self.until(lambda: not self.api.get(f"persistentvolumeclaims/data-{pod}"), "the claim's deletion")

    def lose_volume(self, pod: str) -> None:
        self.crash(pod)
        self.delete_claim(pod)
        self.api.delete(f"pods/{pod}")
        self.kubelet.held.remove(pod)

    def back_up(self, job: str) -> list[str]:
        """Run the CronJob now, and return the files on its claim."""
        self.api.create(
            "jobs", job, spec=self.api.get("cronjobs/store-backup")["spec"]["jobTemplate"]["spec"]
        )
        self.until(lambda: self.api.get(f"jobs/{job}")["status"].get("succeeded"), "the backup")
        return sorted(path.name for path in self.folder("backups").iterdir())

    def folder(self, claim: str) -> Path:
        return claimed_folder(self.api, self._directory, claim)

    def log(self, pods: str) -> str:
        return "".join(path.read_text() for path in self._directory.glob(f"{pods}.log"))


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[ApiServer, Path]]:
    if (
        not all(map(shutil.which, ("unshare", "ip", "curl")))
        or subprocess.run(["unshare", "-nm", "true"]).returncode
    ):
        missing("root", "pods need root, and Debian's packages util-linux, iproute2 and curl")
    with control_plane(tmp_path_factory.mktemp("plane")) as started:
        yield started


@pytest.fixture
def site(plane: tuple[ApiServer, Path], tmp_path: Path) -> Iterator[Site]:
    site = Site(*plane, tmp_path)
    try:
        site.api.create("secrets", "root", stringData={"password": PASSWORD})
        site.api.create("secrets", "archive", stringData={"key": "5a" * 32})
        site.api.create("secrets", "bucket", stringData={"AWS_ACCESS_KEY_ID": "unused"})
        for claim in ("archive", "backups"):
            site.api.create("persistentvolumeclaims", claim, spec=CLAIM)
        yield site
    finally:
        site.kubelet.close()


def test_with_tls_and_authentication_it_grows_loses_a_volume_shrinks_and_restarts(site: Site) -> None:
    site.apply(EVERYTHING)
    site.login = ROOT
    founders = site.settle(3)
    site.ctl("store-1", "put", "greeting", "hello")
    first = site.kubelet.pods["store-0"]
    assert "user name is empty" in first.execute("etcdctl", *PATIENT, "get", "greeting").stderr

    site.apply(EVERYTHING | {"replicas": 5})
    grown = site.settle(5)
    assert founders.items() <= grown.items()
    assert (site.kubelet.pods["store-0"], first.starts) == (first, 1), "scaling restarts nobody"
    assert site.value("store-4", "greeting") == "hello"

    site.lose_volume("store-0")
    healed = site.settle(5)
    assert [name for name in grown if grown[name] != healed[name]] == ["store-0"]
    assert site.value("store-0", "greeting") == "hello"

    site.apply(EVERYTHING | {"replicas": 3})
    shrunk = site.settle(3)
    assert shrunk.items() <= healed.items()

    site.apply(EVERYTHING | {"environment": {"ETCD_QUOTA_BACKEND_BYTES": 8589934592}})
    assert site.settle(3) == shrunk
    status = json.loads(site.ctl("store-2", "endpoint", "status", "--cluster", "-w", "json"))
    assert [each["Status"]["dbSizeQuota"] for each in status] == [8589934592] * 3
    assert site.value("store-2", "greeting") == "hello"

    pod = site.kubelet.pods["store-0"]
    site.until(lambda: "round_trip_time" in (pod.get("metrics", "/metrics") or ""), "its first probe")
    exported = pod.get("metrics", "/metrics") or ""
    later = {"up", "pyetcd_wire_refusals_total"}  # from Prometheus, and after the first refusal
    for alert in yaml.safe_load((CHART / "files/alerts.yaml").read_text()).values():
        for metric in set(re.findall(r"(\w+)\{\}", alert["expr"])) - later:
            assert f"# TYPE {metric.removesuffix('_bucket')} " in exported


def test_one_member_grows_to_three_even_if_it_is_down_and_a_rollback_shrinks_it(site: Site) -> None:
    site.apply({"replicas": 1})
    alone = site.settle(1)
    site.ctl("store-0", "put", "greeting", "hello")

    site.kubelet.held |= {"store-1", "store-2"}
    site.apply({"replicas": 3})
    site.crash("store-0")
    site.apply({"replicas": 3})  # no pod is ready, but the cluster is known to exist
    site.kubelet.held -= {"store-1", "store-2"}
    site.until(
        lambda: all("store-0.store-peers" in site.log(f"store-{n}").partition('"warn"')[2] for n in (1, 2)),
        "the new pods ask",
    )
    site.kubelet.held.clear()
    assert alone.items() <= site.settle(3).items()
    assert site.value("store-2", "greeting") == "hello", "the new majority made no cluster of its own"

    site.helm("rollback", "store", "1")
    assert site.settle(1) == alone
    site.ctl("store-0", "put", "greeting", "again")

    with pytest.raises(Refused, match="data-store-1 holds the data of a removed member"):
        site.apply({"replicas": 2})
    with pytest.raises(Refused, match=r"tls\.peer\.enabled cannot change"):
        site.apply({"replicas": 1, "tls": {"peer": {"enabled": True, "secret": "peers"}}})
    for fixed in ("fullnameOverride", "clusterDomain"):
        with pytest.raises(Refused, match=f"{fixed} cannot change"):
            site.apply({"replicas": 1, fixed: "other"})
    site.delete_claim("store-1")
    site.apply({"replicas": 2})
    site.settle(2)
    assert site.value("store-1", "greeting") == "again"


def test_snapshots_and_the_archive_restore_into_new_releases(site: Site) -> None:
    one = EVERYTHING | {"replicas": 1, "backup": EVERYTHING["backup"] | {"keep": 2}}
    site.apply(one)
    site.login = ROOT
    site.ctl("store-0", "put", "greeting", "saved")
    for old in ("snapshot-20200101T000000Z.db", "snapshot-20200102T000000Z.db", "unproved.db"):
        (site.folder("backups") / old).touch()
    kept, snapshot = site.back_up("now")
    assert kept == "snapshot-20200102T000000Z.db"
    site.ctl("store-0", "put", "greeting", "archived")
    site.until(
        lambda: (
            "\npyetcd_archive_healthy 1" in (site.kubelet.pods["store-0"].get("metrics", "/metrics") or "")
        ),
        "a base",
    )
    site.helm("uninstall", "store")
    site.until(lambda: not site.api.get("statefulsets/store"), "the deletion")
    site.api.delete("pods/store-0")  # no garbage collector runs here
    site.until(lambda: "store-0" not in site.kubelet.pods, "the member's end")

    site.apply(one | {"restore": {"from": "archive", "flags": ["--to-time=latest"]}}, "late")
    assert site.value("late-0", "greeting") == "archived"

    plain = {"auth": EVERYTHING["auth"]}
    site.apply(plain | {"replicas": 1, "restore": {"from": snapshot, "claim": "backups"}}, "early")
    site.apply(plain, "early")
    site.settle(3, "early")
    assert site.value("early-2", "greeting") == "saved"


def test_tls_from_secrets_and_authentication_are_turned_on_later_and_a_wrong_password_is_reported(
    site: Site,
) -> None:
    domain = f"{site.api.name}.svc.cluster.local"
    site.issue("peers", "", [f"*.store-peers.{domain}"])
    values: Object = {"replicas": 1, "tls": {"peer": {"enabled": True, "secret": "peers"}}}
    site.apply(values)
    site.settle(1)
    site.ctl("store-0", "put", "greeting", "hello")

    site.issue("clients", "", [f"*.store-peers.{domain}", f"store.{domain}"])
    values["tls"]["client"] = {"enabled": True, "secret": "clients"}
    site.apply(values | {"auth": {"enabled": True, "secret": "root"}})
    site.login = ROOT
    assert site.value("store-0", "greeting") == "hello"

    # An application's certificate from the same authority does not make it a member.
    site.authority.issue("application")
    as_peer = f"https://store-0.store-peers.{domain}:2380/members"
    files = site.authority.directory
    curl = ("curl", "-sf", "--cacert", f"{files}/ca.pem", as_peer)
    for name, is_admitted in (("peers", True), ("application", False)):
        done = site.kubelet.pods["store-0"].execute(
            *curl, "--cert", f"{files}/{name}.pem", "--key", f"{files}/{name}.key"
        )
        assert (done.returncode == 0) == is_admitted

    site.api.create("secrets", "other", stringData={"password": "another"})
    with pytest.raises(Refused):
        site.helm("upgrade", "store", CHART, "--reuse-values", "--set=auth.secret=other", "--timeout=15s")
    site.until(lambda: "cannot log in as root" in site.log("store-auth-*"), "the job's complaint")
