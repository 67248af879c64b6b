"""What the chart refuses when it finds another chart's StatefulSet. Helm asks a stand-in for the API."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from tests.chart.bitnami import values_under
from tests.chart.helm import CHART, Object, Refused, helm

SETS = "/apis/apps/v1/namespaces/apps/statefulsets"
POLICIES = "/apis/networking.k8s.io/v1/namespaces/apps/networkpolicies"
KINDS = {
    "v1": ("ConfigMap", "Service", "ServiceAccount"),
    "apps/v1": ("StatefulSet",),
    "batch/v1": ("Job",),
    "networking.k8s.io/v1": ("NetworkPolicy",),
    "policy/v1": ("PodDisruptionBudget",),
    "rbac.authorization.k8s.io/v1": ("Role", "RoleBinding"),
}

TakeOver = Callable[..., str]


def stateful_set(name: str = "store-etcd", **container: object) -> Object:
    labels = {"name": "etcd", "component": "etcd", "instance": "store"}
    spec = {
        "serviceName": f"{name}-headless",
        "selector": {"matchLabels": {f"app.kubernetes.io/{key}": value for key, value in labels.items()}},
        "template": {"spec": {"containers": [container]}},
    }
    return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": spec}


def discovery() -> dict[str, Object]:
    """Return the answers, by path, from which Helm learns the version and the kinds."""
    groups = [
        {"name": version.partition("/")[0], "versions": [{"groupVersion": version, "version": "v1"}]}
        for version in KINDS
        if "/" in version
    ]
    answers: dict[str, Object] = {
        "/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.3"},
        "/api": {"versions": ["v1"]},
        "/apis": {"groups": groups},
    }
    for version, kinds in KINDS.items():
        plurals = {kind: f"{kind.lower()}s".replace("policys", "policies") for kind in kinds}
        listed = [{"name": plural, "kind": kind, "namespaced": True} for kind, plural in plurals.items()]
        path = f"/apis/{version}" if "/" in version else f"/api/{version}"
        answers[path] = {"groupVersion": version, "resources": listed}
    return answers


@pytest.fixture
def take_over(tmp_path: Path) -> Iterator[TakeOver]:
    """Give a function that renders the manual's values beside a StatefulSet and network policies."""
    answers = discovery()

    class Api(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            answer = answers.get(self.path.partition("?")[0])
            self.send_response(200 if answer else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(answer or {}).encode())

    def render(found: Object, *policies: Object, **more: object) -> str:
        listed = {"kind": "NetworkPolicyList", "items": policies}
        answers[POLICIES] = {"apiVersion": "networking.k8s.io/v1", **listed}
        answers[SETS] = {"apiVersion": "apps/v1", "kind": "StatefulSetList", "items": [found]}
        answers[f"{SETS}/{found['metadata']['name']}"] = found
        flags = ["--namespace=apps", "--dry-run=server", "--disable-openapi-validation", "--take-ownership"]
        flags.append(f"--kube-apiserver=http://127.0.0.1:{port}")
        values = values_under("From Bitnami's chart") | more
        return helm("template", "store", CHART, *flags, values=values, kubeconfig=tmp_path / "config")

    with ThreadingHTTPServer(("127.0.0.1", 0), Api) as server:
        port = server.server_port
        threading.Thread(target=server.serve_forever, args=[0.01]).start()
        yield render
        server.shutdown()


def hook(command: str) -> Object:
    return {"preStop": {"exec": {"command": [command]}}}


def test_pods_that_remove_their_members_as_they_stop_are_not_taken_over(take_over: TakeOver) -> None:
    with pytest.raises(Refused, match="removeMemberOnContainerTermination=false"):
        take_over(stateful_set(lifecycle=hook("/opt/bitnami/scripts/etcd/prestop.sh")))


@pytest.mark.parametrize(
    "container", [{}, {"lifecycle": hook("sync")}, {"lifecycle": {"preStop": {"sleep": {}}}}]
)
def test_other_pods_are_taken_over(take_over: TakeOver, container: Object) -> None:
    assert "kind: StatefulSet" in take_over(stateful_set(**container))


def test_a_wrong_name_is_refused_with_the_right_one(take_over: TakeOver) -> None:
    with pytest.raises(Refused, match=r"fullnameOverride cannot change.* Set it to etcd,"):
        take_over(stateful_set("etcd"))


def policy(name: str, direction: str = "Ingress", **labels: str) -> Object:
    selector = {"matchLabels": {f"app.kubernetes.io/{key}": value for key, value in labels.items()}}
    return {
        "metadata": {"name": name},
        "spec": {"podSelector": selector if labels else {}, "policyTypes": [direction]},
    }


@pytest.mark.parametrize("other", [policy("strict"), policy("strict", component="etcd")])
def test_our_policy_does_not_open_what_another_has_closed(take_over: TakeOver, other: Object) -> None:
    with pytest.raises(Refused, match=r"the policy strict keeps out.* networkPolicy.clientsFrom"):
        take_over(stateful_set(), other)
    assert "kind: NetworkPolicy" in take_over(
        stateful_set(), other, networkPolicy={"clientsFrom": [{"podSelector": {}}]}
    )
    assert "kind: NetworkPolicy" not in take_over(stateful_set(), other, networkPolicy={"enabled": False})


@pytest.mark.parametrize(
    "others",
    [
        [policy("strict", component="shop"), policy("strict", tier="web")],
        [policy("strict", "Egress")],
        [policy("strict"), policy("store-etcd", component="etcd")],
    ],
    ids=["of other pods", "of outgoing traffic", "beside ours"],
)
def test_other_policies_are_no_obstacle(take_over: TakeOver, others: list[Object]) -> None:
    assert "kind: NetworkPolicy" in take_over(stateful_set(), *others)
