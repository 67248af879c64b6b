"""The chart as real `helm` renders it, and the values that it refuses. `proof_chart.py` runs the result."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import closing
from copy import deepcopy
from pathlib import Path

import pytest
import yaml

import pyetcd
from pyetcd.config.flag_table import FLAGS
from pyetcd.config.server_config import ServerConfig
from tests.chart.helm import CHART, EVERYTHING, RELEASED, Object, Refused, helm, render, selects
from tests.interop.servers import Etcd
from tests.support.missing import need_program
from tests.support.ports import free_port

DEFAULTS = yaml.safe_load((CHART / "values.yaml").read_text())
SCHEMA = json.loads((CHART / "values.schema.json").read_text())
PATH = f"{Path(sys.executable).parent}:/usr/bin:/bin"
DOMAIN = "store-peers.apps.svc.cluster.local"


@pytest.fixture(scope="module")
def everything() -> Mapping[str, Object]:
    return render(EVERYTHING)


def member_pod(objects: Mapping[str, Object]) -> Object:
    return objects["StatefulSet/store"]["spec"]["template"]


def job_pods(objects: Mapping[str, Object]) -> list[Object]:
    jobs = [
        each["spec"].get("jobTemplate", each) for each in objects.values() if each["kind"].endswith("Job")
    ]
    return [job["spec"]["template"] for job in jobs]


def variables(pod: Object) -> Object:
    given = pod["spec"]["containers"][0]["env"]
    found = {each["name"]: each.get("value", each.get("valueFrom")) for each in given}
    assert len(found) == len(given), "a server-side apply refuses a name that comes twice"
    return found


def test_helm_finds_no_fault() -> None:
    assert "0 chart(s) failed" in helm("lint", "--strict", CHART, values=EVERYTHING)


def test_the_defaults_need_no_operator_and_no_secret() -> None:
    objects = render({})
    assert objects.keys() == {
        "Service/store",
        "Service/store-peers",
        "ConfigMap/store-members",
        "StatefulSet/store",
        "PodDisruptionBudget/store",
        "NetworkPolicy/store",
        "ConfigMap/store-founding",
        *(f"{kind}/store-steward" for kind in ("ConfigMap", "ServiceAccount", "Role", "RoleBinding")),
    }
    assert "secret" not in json.dumps({**objects, "ConfigMap/store-steward": "source code"}).lower()


def test_a_member_is_etcd_with_the_autopilot_and_only_flags_that_exist(
    everything: Mapping[str, Object],
) -> None:
    pod = member_pod(everything)
    assert pod["spec"]["containers"][0]["command"][-2:] == ["steward", "etcd"]
    assert variables(pod)["ETCD_AUTOPILOT"] == "true"
    names = variables(pod).keys() | everything["ConfigMap/store-members"]["data"].keys()
    assert {name for name in names if name.startswith("ETCD_")} - {flag.variable for flag in FLAGS} == set()


@pytest.mark.parametrize(("replicas", "quorum"), [(2, None), (4, 3), (11, 6)])
def test_two_or_more_replicas_have_their_members_and_the_same_pods(
    everything: Mapping[str, Object], replicas: int, quorum: int | None
) -> None:
    objects = render(EVERYTHING | {"replicas": replicas})
    listed = objects["ConfigMap/store-members"]["data"]["ETCD_INITIAL_CLUSTER"].split(",")
    assert listed == [f"store-{n}=https://store-{n}.{DOMAIN}:2380" for n in range(replicas)]
    assert objects.get("PodDisruptionBudget/store", {"spec": {}})["spec"].get("minAvailable") == quorum
    assert member_pod(objects) == member_pod(everything), "or scaling would restart the members"


@pytest.mark.parametrize(
    ("given", "expected"),
    [("", ("existing", "true")), ("existing", ("existing", "false")), ("new", ("new", "false"))],
)
def test_only_the_steward_or_the_user_lets_members_found(given: str, expected: tuple[str, str]) -> None:
    data = render({"initialClusterState": given})["ConfigMap/store-members"]["data"]
    assert (data["ETCD_INITIAL_CLUSTER_STATE"], data["STEWARD_MAY_FOUND"]) == expected


def test_sections_and_switches_that_are_left_empty_have_their_defaults() -> None:
    names = ("protectQuorum", "rbac", "steward", "sweeper", "networkPolicy", "livenessProbe")
    names += ("admissionPolicy", "peerServiceName", "selectorLabels")
    lacking = render(dict.fromkeys(names) | {"podDisruptionBudget": {"unhealthyPodEvictionPolicy": None}})
    assert lacking == render({})
    assert lacking["PodDisruptionBudget/store"]["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow"


@pytest.mark.parametrize(
    ("values", "seconds", "has_sweeper"),
    [
        ({}, 30 * 86400, True),
        ({"sweeper": {"enabled": False}}, 30 * 86400, False),
        ({"terminationGracePeriodSeconds": 7000000, "replicas": 1}, 7000000, True),
        ({"replicas": 1}, 30, False),
        ({"protectQuorum": False}, 30, False),
        ({"steward": {"enabled": False}}, 30, False),
    ],
)
def test_only_a_pod_that_may_have_to_wait_ends_unlike_others(
    values: Object, seconds: int, has_sweeper: bool
) -> None:
    spec = member_pod(render(values))["spec"]
    assert spec["terminationGracePeriodSeconds"] == seconds
    assert (spec["containers"][-1]["name"] == "sweeper") == has_sweeper
    assert spec.get("shareProcessNamespace", False) == has_sweeper


def test_a_short_grace_period_alone_does_not_turn_the_protection_off() -> None:
    for values, protects in (({"terminationGracePeriodSeconds": 30}, "true"), ({"replicas": 1}, "false")):
        assert variables(member_pod(render(values)))["STEWARD_PROTECTS"] == protects


def test_without_the_steward_there_is_no_token_and_no_role() -> None:
    objects = render(EVERYTHING | {"steward": {"enabled": False}})
    spec = member_pod(objects)["spec"]
    (container,) = spec["containers"]
    assert container["command"] == ["etcd"]
    assert spec["automountServiceAccountToken"] is False
    assert "steward" not in json.dumps(objects).lower()
    mounted = {each["name"] for each in container["volumeMounts"]}
    assert mounted == {"data", *(each["name"] for each in spec["volumes"])}


def test_the_readiness_probe_drops_a_member_within_ten_seconds_but_none_whose_reads_succeed() -> None:
    probe = member_pod(render({}))["spec"]["containers"][0]["readinessProbe"]
    period, timeout = probe["periodSeconds"], probe["timeoutSeconds"]
    assert period + probe["failureThreshold"] * max(period, timeout) < 10
    assert timeout >= ServerConfig().request_timeout_seconds


@pytest.mark.parametrize("policy", [{}, {"create": None}, {"create": False}, {"create": True}], ids=str)
def test_the_admission_policy_is_off_unless_it_is_set(policy: Object) -> None:
    text = helm("template", "store", CHART, "--kube-version=1.37.0", values={"admissionPolicy": policy})
    assert ("kind: ValidatingAdmissionPolicy" in text) == bool(policy.get("create"))


def test_another_chart_s_labels_and_headless_service_replace_ours_everywhere() -> None:
    values = {"peerServiceName": "headless", "selectorLabels": {"app.kubernetes.io/name": "etcd"}}
    policy = {"networkPolicy": {"enabled": True, "clientsFrom": [{"podSelector": {}}]}}
    objects = render(EVERYTHING | policy | values)
    text = json.dumps({**objects, "ConfigMap/store-steward": "source code"})
    assert not re.search(r'store-peers|/name": "pyetcd"|\["pyetcd",', text)
    assert selects(objects["Service/headless"]["spec"]["selector"], member_pod(objects))


def test_a_probe_can_be_adjusted_replaced_or_left_out() -> None:
    values = {
        "readinessProbe": {"periodSeconds": 20, "httpGet": {"path": "/health"}},
        "livenessProbe": {"tcpSocket": {"port": "peer"}, "enabled": True},
        "startupProbe": {"enabled": False},
    }
    container = member_pod(render(values))["spec"]["containers"][0]
    asked = {"path": "/health", "port": "metrics"}
    kept = {"timeoutSeconds": 7, "failureThreshold": 1}
    assert container["readinessProbe"] == {"httpGet": asked, "periodSeconds": 20} | kept
    assert container["livenessProbe"].keys() & {"tcpSocket", "httpGet", "enabled"} == {"tcpSocket"}
    assert "startupProbe" not in container


@pytest.mark.parametrize("labels", [{}, {"app.kubernetes.io/instance": "parent"}])
def test_the_network_policy_admits_only_members_as_peers_and_always_our_pods_as_clients(
    labels: Object,
) -> None:
    shop = {"podSelector": {"matchLabels": {"app": "shop"}}}
    values = {"networkPolicy": {"enabled": True, "clientsFrom": [shop]}, "selectorLabels": labels}
    objects = render(EVERYTHING | values)
    policy = objects["NetworkPolicy/store"]["spec"]
    members = objects["StatefulSet/store"]["spec"]["selector"]
    peers, clients, metrics = policy["ingress"]
    assert policy["podSelector"] == members
    assert peers == {"ports": [{"port": 2380}], "from": [{"podSelector": members}]}
    assert metrics == {"ports": [{"port": 2381}]}
    stewards, jobs, given = clients["from"]
    assert stewards == {"podSelector": members}
    assert given == shop
    (names,) = jobs["podSelector"]["matchExpressions"]
    for pod in job_pods(objects):
        assert selects(jobs["podSelector"]["matchLabels"], pod)
        assert pod["metadata"]["labels"][names["key"]] in names["values"]


def test_by_default_the_network_policy_closes_only_the_peer_port() -> None:
    peers, *others = render({})["NetworkPolicy/store"]["spec"]["ingress"]
    assert (peers["ports"], len(peers["from"])) == ([{"port": 2380}], 1)
    assert others == [{"ports": [{"port": 2379}]}, {"ports": [{"port": 2381}]}]
    assert "NetworkPolicy/store" not in render({"networkPolicy": {"enabled": False}})


def test_on_openshift_no_pod_names_a_user_or_a_group() -> None:
    objects = render(EVERYTHING | {"openshift": True})
    for pod in (member_pod(objects), *job_pods(objects)):
        assert pod["spec"]["securityContext"].keys() == {
            "runAsNonRoot",
            "fsGroupChangePolicy",
            "seccompProfile",
        }


def test_values_arrive_as_they_were_written() -> None:
    text = 'a "b": {c}, #d\n<é> \\'
    given = {
        "ETCD_QUOTA_BACKEND_BYTES": 8589934592,
        "ETCD_AUTOPILOT": False,
        "HALF": 0.5,
        "TEXT": text,
        "EMPTY": "",
    }
    values = {
        "environment": given,
        "image": {"tag": 20260101},
        "token": "no",
        "persistence": {"size": 10**10},
    }
    objects = render(values)
    expected = {"ETCD_QUOTA_BACKEND_BYTES": "8589934592", "ETCD_AUTOPILOT": "false", "HALF": "0.5"}
    assert (given | expected | {"ETCD_INITIAL_CLUSTER_TOKEN": "no"}).items() <= variables(
        member_pod(objects)
    ).items()
    assert member_pod(objects)["spec"]["containers"][0]["image"] == "pyetcd:20260101"
    (claim,) = objects["StatefulSet/store"]["spec"]["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"]["storage"] == "10000000000"


def test_a_list_or_a_map_may_be_left_blank(everything: Mapping[str, Object]) -> None:
    def blanked(defaults: Object, given: Object) -> Object:
        blank = {name: None for name, value in defaults.items() if value in ({}, [])}
        inner = {name: value for name, value in defaults.items() if value and isinstance(value, dict)}
        return blank | given | {name: blanked(value, given.get(name, {})) for name, value in inner.items()}

    assert render(blanked(DEFAULTS, EVERYTHING)) == everything


def test_placement_and_resources_reach_the_pods() -> None:
    shared = {
        "nodeSelector": {"disk": "fast"},
        "tolerations": [{"operator": "Exists"}],
        "priorityClassName": "high",
        "serviceAccountName": "etcd",
    }
    members = {"affinity": {"nodeAffinity": {}}, "topologySpreadConstraints": [{"maxSkew": 1}]}
    others = {
        "image": {"pullSecrets": ["registry"]},
        "resources": {"limits": {"memory": "9Gi"}},
        "podLabels": {"team": "a", "app.kubernetes.io/name": "not the selector's"},
        "jobs": {"podAnnotations": {"mesh": "false"}},
    }
    objects = render(EVERYTHING | shared | members | others)
    member = member_pod(objects)
    for pod in (member, *job_pods(objects)):
        assert (shared | {"imagePullSecrets": [{"name": "registry"}]}).items() <= pod["spec"].items()
    assert members.items() <= member["spec"].items()
    assert member["spec"]["containers"][0]["resources"]["limits"] == {"memory": "9Gi"}
    assert selects({"team": "a", "app.kubernetes.io/name": "pyetcd"}, member)
    assert [pod["metadata"]["annotations"] for pod in job_pods(objects)] == [{"mesh": "false"}] * 3


def test_selectors_find_the_members_and_no_job(everything: Mapping[str, Object]) -> None:
    for name in ("Service/store", "Service/store-peers", "PodDisruptionBudget/store", "StatefulSet/store"):
        selector = everything[name]["spec"]["selector"]
        pods = [member_pod(everything), *job_pods(everything)]
        assert [pod for pod in pods if selects(selector.get("matchLabels", selector), pod)] == pods[:1]


def test_secrets_that_are_named_replace_cert_manager_and_reach_every_job() -> None:
    client = {"enabled": True, "secret": "server", "requireCertificates": True, "jobSecret": "admin"}
    objects = render(EVERYTHING | {"tls": {"client": client, "peer": {"enabled": True, "secret": "peer"}}})

    def secrets(pod: Object) -> list[str]:
        return [each["secret"]["secretName"] for each in pod["spec"]["volumes"] if "secret" in each]

    assert [name for name in objects if name.startswith("Certificate/")] == []
    assert secrets(member_pod(objects)) == ["root", "admin", "server", "peer", "archive"]
    for pod in job_pods(objects):
        assert secrets(pod) == ["admin"]
        assert variables(pod)["ETCDCTL_PASSWORD"]["secretKeyRef"]["name"] == "root"
        assert variables(pod)["ETCDCTL_ENDPOINTS"].startswith("https://")


@pytest.mark.parametrize(
    "place",
    [
        "s3://backups/etcd?region=eu-west-1&endpoint=https://s3.example",
        "az://backups/etcd?account=store&credentials=role",
        "gs://backups/etcd",
    ],
)
def test_an_archive_in_a_bucket_gets_its_credentials(place: str) -> None:
    pod = member_pod(render({"archive": {"enabled": True, "bucket": place, "credentialsSecret": "bucket"}}))
    assert variables(pod)["ETCD_ARCHIVE"] == place
    assert {"secretRef": {"name": "bucket"}} in pod["spec"]["containers"][0]["envFrom"]


def test_a_load_balancer_keeps_its_address_and_its_limits() -> None:
    service = {"type": "LoadBalancer", "loadBalancerIP": "192.0.2.1", "loadBalancerSourceRanges": ["::1/128"]}
    assert service.items() <= render({"service": service})["Service/store"]["spec"].items()


def test_the_alerts_are_the_manuals_and_select_what_the_monitor_scrapes(
    everything: Mapping[str, Object],
) -> None:
    monitor = everything["ServiceMonitor/store"]["spec"]
    services = [each for each in everything.values() if each["kind"] == "Service"]
    (service,) = (each for each in services if selects(monitor["selector"]["matchLabels"], each))
    (endpoint,) = monitor["endpoints"]
    assert {"name": endpoint["port"], "port": 2381} in service["spec"]["ports"]
    ours = f'{{namespace="apps",job="{endpoint["relabelings"][0]["replacement"]}"'
    pages = CHART.parents[2] / "docs/operations"
    manual = (pages / "monitoring.md").read_text() + (pages / "kubernetes.md").read_text()
    (group,) = everything["PrometheusRule/store"]["spec"]["groups"]
    assert len(group["rules"]) > 10
    for rule in group["rules"]:
        assert rule["expr"].count(ours) == len(re.split(r" (?:/|or|unless|>) (?!\d)", rule["expr"]))
        plain = rule["expr"].replace(ours + "}", "").replace(ours + ",", "{")
        assert f"| `{plain}`" in manual
    fewer = render(EVERYTHING | {"prometheusRule": {"enabled": True, "without": ["EtcdSlowDisk"]}})
    (group_of_fewer,) = fewer["PrometheusRule/store"]["spec"]["groups"]
    assert [rule["alert"] for rule in group["rules"] if rule not in group_of_fewer["rules"]] == [
        "EtcdSlowDisk"
    ]


def test_an_alert_fires_for_a_member_that_is_down_has_no_pod_or_needs_a_certificate(
    everything: Mapping[str, Object], tmp_path: Path
) -> None:
    def case(ups: list[str], *firing: str, **certificate: int) -> Object:
        series = {f'up{{namespace="apps",job="store",pod="store-{n}"}}': up for n, up in enumerate(ups)}
        series['up{namespace="apps",job="other"}'] = "1+0x10"
        labels = '{namespace="apps",job="store",of="cert-file"}'
        for name, hours in certificate.items():
            series[f"pyetcd_certificate_{name}_seconds{labels}"] = f"{hours * 3600}+0x10"
        asked = {
            "expr": 'count by (alertname) (ALERTS{alertstate="firing",namespace="apps",job="store"})',
            "eval_time": "10m",
            "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in firing],
        }
        given = [{"series": name, "values": values} for name, values in series.items()]
        return {"interval": "1m", "input_series": given, "promql_expr_test": [asked]}

    two = ["1+0x10"] * 2
    cases = [
        case([*two, "1+0x10"]),
        case([*two, "1+0x7 stale"]),  # a restart
        case([*two, "0+0x10"], "EtcdMemberDown"),
        case([*two, "1 1 stale"], "EtcdPodMissing"),
        case(two, "EtcdPodMissing"),
        case([], "EtcdPodMissing"),
        case([*two, "1+0x10"], expiry_timestamp=23, lifetime=24),
        case([*two, "1+0x10"], "EtcdCertificateExpires", expiry_timestamp=5, lifetime=24),
    ]
    (tmp_path / "rules.yaml").write_text(json.dumps(everything["PrometheusRule/store"]["spec"]))
    (tmp_path / "cases.yaml").write_text(json.dumps({"rule_files": ["rules.yaml"], "tests": cases}))
    need_program("promtool", "prometheus")
    subprocess.run(["promtool", "test", "rules", tmp_path / "cases.yaml"], check=True, timeout=60)


def test_members_close_a_new_cluster_and_a_job_exists_even_if_helm_gives_up_waiting() -> None:
    for values in ({}, {"protectQuorum": False}, {"steward": {"enabled": False}}):
        objects = render({"auth": EVERYTHING["auth"], **values})
        pod = member_pod(objects)
        assert variables(pod)["ETCD_INITIAL_AUTH"] == "true"
        mounts = {each["name"]: each["mountPath"] for each in pod["spec"]["containers"][0]["volumeMounts"]}
        (secret,) = [each["secret"] for each in pod["spec"]["volumes"] if each["name"] == "root-password"]
        path = f"{mounts['root-password']}/{secret['items'][0]['path']}"
        assert variables(pod)["ETCD_INITIAL_ROOT_PASSWORD_FILE"] == path
    jobs = [each["metadata"] for each in objects.values() if each["kind"] == "Job"]
    assert sorted("helm.sh/hook" in job.get("annotations", {}) for job in jobs) == [False, True]


def test_the_longest_release_name_gives_valid_names() -> None:
    for thing in render(EVERYTHING, "a" * 53).values():
        assert len(thing["metadata"]["name"]) <= (52 if thing["kind"] in ("CronJob", "StatefulSet") else 63)


def test_the_released_charts_values_still_render_and_change_no_immutable_field() -> None:
    reused = yaml.safe_load(helm("show", "values", RELEASED))
    before, now = (render(reused, chart=chart)["StatefulSet/store"]["spec"] for chart in (RELEASED, CHART))
    for field in ("volumeClaimTemplates", "selector", "serviceName", "podManagementPolicy"):
        assert now[field] == before[field]


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"replicas": 0}, "replicas"),
        ({"replicas": 2.5}, "replicas"),
        ({"replicaCount": 3}, "replicaCount"),
        ({"terminationGracePeriodSeconds": 0}, "terminationGracePeriodSeconds"),
        ({"livenessProbe": {"period": 5}}, "period"),
        ({"readinessProbe": {"enabled": False}}, "readinessProbe.enabled"),
        ({"fullnameOverride": "my.store"}, "fullnameOverride"),
        ({"environment": {"ETCD_NAME": "same"}}, "ETCD_NAME"),
        ({"environment": {"ETCD_CONFIG_FILE": "/etc/etcd.yml"}}, "ETCD_CONFIG_FILE"),
        ({"environment": {"ETCD_CORS": ["a", "b"]}}, "ETCD_CORS"),
        ({"tls": {"client": {"enabled": True}}}, "issuerRef"),
        ({"tls": {"peer": {"enabled": True}}}, "issuerRef"),
        ({"tls": {"client": {"requireCertificates": True}}}, "client.enabled"),
        ({"auth": {"enabled": True}}, "auth.secret"),
        ({"auth": {"enabled": "false"}}, "auth.enabled"),
        ({"archive": {"enabled": True}}, "archive.claim"),
        ({"archive": {"enabled": True, "s3": ""}}, "archive.claim"),
        ({"archive": {"enabled": True, "s3": "s3://a"}}, "archive.s3 is now archive.bucket"),
        ({"archive": {"enabled": True, "bucket": "backups"}}, "archive.bucket"),
        ({"archive": {"enabled": True, "bucket": "gs://a", "claim": "b"}}, "archive.claim"),
        ({"archive": {"enabled": True, "bucket": "gs://a", "s3": "s3://b"}}, "archive.s3 is now"),
        ({"archive": {"retention": "1w"}}, "archive.retention"),
        ({"backup": {"enabled": True}}, "backup.claim"),
        ({"backup": {"keep": 0}}, "backup.keep"),
        ({"backup": {"schedule": "hourly"}}, "backup.schedule"),
        ({"restore": {"from": "a.db", "claim": "b"}}, "replicas"),
        ({"restore": {"from": "a.db"}, "replicas": 1}, "restore.claim"),
        ({"restore": {"from": "archive"}, "replicas": 1}, "archive.enabled"),
        ({"restore": {"from": "a.db", "claim": None}, "replicas": 1}, "(?s)restore.*claim"),
        ({"tls": {"peer": {"enabled": True, "secret": None}}}, "issuerRef"),
        ({"persistence": {"size": "8GB"}}, "persistence.size"),
        ({"prometheusRule": {"enabled": True}}, "serviceMonitor.enabled"),
        (EVERYTHING | {"prometheusRule": {"enabled": True, "without": ["Typo"]}}, "names Typo"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_what_cannot_work_is_refused_by_name(values: Object, named: str) -> None:
    with pytest.raises(Refused, match=named):  # a dot also matches the slash of Helm 4's paths
        render(values)


def leaves(values: Object, schema: Object, path: str = "") -> Iterator[str]:
    """Yield the path of each value, and fail for one that the schema lacks."""
    for name, value in values.items():
        described = schema["properties"][name]
        if value and "properties" in described:
            yield from leaves(value, described, f"{path}{name}.")
        else:
            yield path + name


def test_every_value_is_in_the_schema_and_is_used() -> None:
    words = set(re.findall(r"\w+", "".join(path.read_text() for path in (CHART / "templates").iterdir())))
    assert [path for path in leaves(DEFAULTS, SCHEMA) if not set(path.split(".")) <= words] == []


NEEDED = (
    *(
        "image.repository",
        "clusterDomain",
        "replicas",
        "token",
        "persistence.size",
        "auth.secret",
        "auth.key",
    ),
    *("tls.client.enabled", "tls.peer.enabled", "tls.certManager.issuerRef"),
    *("archive.claim", "archive.retention", "backup.claim", "backup.keep", "backup.schedule"),
)


def left_empty(*paths: str) -> Object:
    """Return the values for every feature, with nothing after the colon at these paths."""
    values = deepcopy(EVERYTHING)
    for path in paths:
        *parents, name = path.split(".")
        section = values
        for parent in parents:
            section = section.setdefault(parent, {})
        section[name] = None
    return values


@pytest.mark.parametrize("path", [*NEEDED, "tls", "tls.peer", "service"])
def test_a_needed_value_that_is_left_empty_is_refused_by_name(path: str) -> None:
    name = path.rpartition(".")[2]
    with pytest.raises(Refused, match=f"missing property '{name}'|{name} is required"):
        render(left_empty(path))


@pytest.mark.parametrize("also_switches", [False, True])
def test_no_other_value_that_is_left_empty_shows_in_an_object(also_switches: bool) -> None:
    paths = [path for path in leaves(DEFAULTS, SCHEMA) if also_switches or not path.endswith(".enabled")]
    objects = render(left_empty(*set(paths).difference(NEEDED)))
    text = json.dumps({**objects, "ConfigMap/store-steward": "source code"}).replace("/dev/null", "")
    assert re.findall(r".{40}(?:null|<nil>|<no value>|%!)", text) == []


def run_script(name: str, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run a job's script against a cluster that is down."""
    variables |= {
        "PATH": PATH,
        "ETCDCTL_ENDPOINTS": f"127.0.0.1:{free_port()}",
        "ETCDCTL_COMMAND_TIMEOUT": "100ms",
    }
    return subprocess.run(
        ["sh", CHART / "files" / name], env=variables, capture_output=True, text=True, timeout=60
    )


def test_a_backup_of_a_cluster_that_is_down_fails_and_keeps_the_old_ones(tmp_path: Path) -> None:
    (tmp_path / "snapshot-20260101T000000Z.db").touch()
    assert run_script("backup.sh", BACKUP_DIR=str(tmp_path), BACKUP_KEEP="1").returncode != 0
    assert [path.name for path in tmp_path.iterdir()] == ["snapshot-20260101T000000Z.db"]


@pytest.mark.parametrize("password", ["", "secret\n", " secret", "two\nlines"])
def test_a_password_that_would_lock_root_out_is_refused(password: str) -> None:
    done = run_script("auth.sh", ETCDCTL_PASSWORD=password)
    assert done.returncode == 1
    assert "correct the Secret" in done.stderr


def test_the_job_closes_a_cluster_whose_root_was_added_without_a_password(tmp_path: Path) -> None:
    with closing(Etcd(tmp_path, bcrypt_cost=4)) as member, pyetcd.connect(member.client_url) as client:
        client.auth.add_user("root", None)
        given = {"PATH": PATH, "ETCDCTL_ENDPOINTS": member.client_url, "ETCDCTL_PASSWORD": "two words"}
        subprocess.run(["sh", CHART / "files/auth.sh"], env=given, check=True, timeout=60)
        assert client.auth.enabled()
