"""The chart at work: Helm installs it on real nodes, with all its features."""

from __future__ import annotations

import json
import re
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException, HTTPSConnection

import pytest
import yaml

from tests.chart.cluster import GATEWAY, IPV4
from tests.chart.helm import CHART, EVERYTHING, Object, Refused
from tests.chart.stage import PATIENT, ROOT, Site

OWN_ADDRESS = IPV4.host.format(GATEWAY)  # a peer's certificate must name where it calls from


def test_with_tls_and_authentication_it_grows_loses_a_volume_shrinks_and_restarts(site: Site) -> None:
    site.apply(EVERYTHING)
    site.login = ROOT
    founders = site.settle(3)
    site.ctl("store-1", "put", "greeting", "hello")
    containers = site.pod("store-0").running
    with pytest.raises(Refused, match="user name is empty"):
        site.kubectl("exec", "store-0", "--", "etcdctl", *PATIENT, "get", "greeting")

    site.apply(EVERYTHING | {"replicas": 5})
    grown = site.settle(5)
    assert founders.items() <= grown.items()
    assert site.pod("store-0").running == containers, "scaling restarts nobody"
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

    pod = site.pod("store-0")
    site.until(lambda: "round_trip_time" in pod.get("metrics", "/metrics"), "its first probe")
    exported = pod.get("metrics", "/metrics")
    # The first comes from Prometheus, and the others with a refusal or a limit.
    later = {"up", "pyetcd_wire_refusals_total", "pyetcd_writes_refused_since_timestamp_seconds"}
    later.add("pyetcd_limits_highest_use_ratio")
    for alert in yaml.safe_load((CHART / "files/alerts.yaml").read_text())["groups"][0]["rules"]:
        for metric in set(re.findall(r"(\w+)\{\}", alert["expr"])) - later:
            assert f"# TYPE {metric.removesuffix('_bucket')} " in exported


def test_a_new_cluster_refuses_a_client_that_writes_from_the_first_second(site: Site) -> None:
    """Helm's wait times out, so it creates no hook."""
    pods = ("store-0", "store-1", "store-2")
    answers: dict[str, set[int]] = {pod: set() for pod in pods}
    over = threading.Event()

    def intrude(name: str) -> None:
        while not over.wait(0.01):
            with suppress(KeyError, OSError, HTTPException):  # the pod has no address or no port yet
                address = site.pod(name).address
                with closing(HTTPConnection(address, 2379, timeout=30)) as connection:
                    while address and not over.wait(0.01):
                        connection.request("POST", "/v3/kv/put", '{"key": "aW50cnVkZXI="}')
                        answer = connection.getresponse()
                        answer.read()
                        answers[name].add(answer.status)

    site.hold(*pods)
    with pytest.raises(Refused):
        site.apply({"auth": EVERYTHING["auth"]}, "store", "--wait", "--timeout=10s")
    assert len(site.api.get("jobs")["items"]) == 1
    with ThreadPoolExecutor(len(pods)) as pool:
        intruders = [pool.submit(intrude, pod) for pod in pods]
        try:
            site.release()
            site.until(lambda: all(answers.values()) or any(each.done() for each in intruders), "all answers")
            site.login = ROOT
            site.settle(3)
        finally:
            over.set()
    for each in intruders:
        each.result()
    assert answers == {pod: {400} for pod in pods}, "etcd's status for an empty user name"
    assert site.value("store-0", "intruder") == ""
    site.until_said("store-auth-*", "User: root")


def test_one_member_grows_to_three_even_if_it_is_down_and_a_rollback_shrinks_it(site: Site) -> None:
    site.apply({"replicas": 1})
    alone = site.settle(1)
    site.ctl("store-0", "put", "greeting", "hello")

    site.hold("store-1", "store-2")
    site.apply({"replicas": 3})
    site.crash("store-0")
    site.until(lambda: not site.ready_pods(), "no ready pod")
    site.apply({"replicas": 3})  # no pod is ready, but the cluster is known to exist
    site.release("store-1", "store-2")
    for pod in ("store-1", "store-2"):
        site.until_said(pod, "no member with data answers")
    site.release()
    assert alone.items() <= site.settle(3).items()
    assert site.value("store-2", "greeting") == "hello", "the new majority made no cluster of its own"

    site.helm("rollback", "store", "1")
    assert site.settle(1) == alone
    site.ctl("store-0", "put", "greeting", "again")

    with pytest.raises(Refused, match=r"tls\.peer\.enabled cannot change"):
        site.apply({"replicas": 1, "tls": {"peer": {"enabled": True, "secret": "peers"}}})
    for fixed in ("fullnameOverride", "clusterDomain"):
        with pytest.raises(Refused, match=f"{fixed} cannot change"):
            site.apply({"replicas": 1, fixed: "other"})
    site.apply({"replicas": 2})
    site.settle(2)
    assert site.value("store-1", "greeting") == "again"
    assert any(site.folder("data-store-1").glob("data/member.aside-*/snap/db"))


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
        lambda: "\npyetcd_archive_healthy 1" in site.pod("store-0").get("metrics", "/metrics"),
        "a base",
    )
    site.helm("uninstall", "store")
    site.until(lambda: not site.member_pods(), "the member's end")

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
    domain = f"{site.name}.svc.cluster.local"
    site.issue("peers", "", [f"*.store-peers.{domain}", OWN_ADDRESS])
    values: Object = {"replicas": 1, "tls": {"peer": {"enabled": True, "secret": "peers"}}}
    site.apply(values)
    site.settle(1)
    site.ctl("store-0", "put", "greeting", "hello")

    site.issue("clients", "", [f"*.store-peers.{domain}", f"store.{domain}"])
    values["tls"]["client"] = {"enabled": True, "secret": "clients"}
    site.apply(values | {"auth": {"enabled": True, "secret": "root"}})
    site.login = ROOT
    site.settle(1)
    assert site.value("store-0", "greeting") == "hello"

    # An application's certificate from the same authority does not make it a member.
    site.authority.issue("application", [OWN_ADDRESS])
    assert is_admitted_as_peer(site, "peers")
    assert not is_admitted_as_peer(site, "application")

    site.api.create("secrets", "other", stringData={"password": "another"})
    with pytest.raises(Refused):
        site.helm("upgrade", "store", CHART, "--reuse-values", "--set=auth.secret=other", "--timeout=15s")
    site.until(lambda: "cannot log in as root" in site.log("store-auth-*"), "the job's complaint")


def is_admitted_as_peer(site: Site, certificate: str) -> bool:
    files = site.authority.directory
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.check_hostname = False
    tls.load_verify_locations(site.authority.ca)
    tls.load_cert_chain(files / f"{certificate}.pem", files / f"{certificate}.key")
    with closing(HTTPSConnection(site.pod("store-0").address, 2380, timeout=60, context=tls)) as connection:
        try:
            connection.request("GET", "/members")
            return connection.getresponse().status == 200
        except ssl.SSLError, ConnectionError:
            return False
