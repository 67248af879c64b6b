"""Runs the rule file and the dashboard in a real Prometheus, which scrapes a member with limits."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.error import URLError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

import pytest
import yaml

import pyetcd
from pyetcd import testing
from pyetcd.proto.limits import Kind, Limit
from pyetcd.server.launching import free_port
from tests.support.missing import need_program
from tests.support.waiting import until

PACKAGING = Path(__file__).parents[2] / "packaging"
RULES = PACKAGING / "helm/pyetcd/files/alerts.yaml"
DASHBOARD = json.loads((PACKAGING / "grafana.json").read_text())
VARIABLES = {"$job": "etcd", "$instance": ".*", "$__rate_interval": "1m"}
SECONDS = 120
# These need a peer, TLS, an archive or a client that breaks the protocol.
OF_OTHER_SETUPS = ("etcd_network_peer_", "pyetcd_certificate_", "pyetcd_archive_", "pyetcd_wire_refusals")

Ask = Callable[..., Any]


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[testing.Server]:
    with testing.Server(tmp_path_factory.mktemp("member"), prefix_quota="/flag/=10") as server:
        quota = Limit(Kind.LIVE_BYTES, b"/a/", 100)
        client = server.client()
        client.put("/a/1", bytes(90))
        client.put(quota.key, quota.value)
        with pytest.raises(pyetcd.NoSpace):
            client.put("/flag/1", bytes(90))
        yield server


@pytest.fixture(scope="module")
def ask(member: testing.Server, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Ask]:
    """Start Prometheus, and return a function that calls its API."""
    need_program("prometheus", "prometheus")
    folder, address = tmp_path_factory.mktemp("prometheus"), f"127.0.0.1:{free_port()}"
    job = {"job_name": "etcd", "static_configs": [{"targets": [member.client_url.removeprefix("http://")]}]}
    every = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    config = {"global": every, "rule_files": [str(RULES)], "scrape_configs": [job]}
    (folder / "config.yaml").write_text(json.dumps(config))

    def call(path: str, **arguments: str) -> Any:
        url = f"http://{address}/api/v1/{path}?{urlencode(arguments)}"
        with build_opener(ProxyHandler({})).open(url, timeout=SECONDS) as response:
            return json.load(response)["data"]

    def has_rates() -> bool:
        assert process.poll() is None, "Prometheus has exited"
        with suppress(URLError):
            return bool(
                call("query", query='rate(pyetcd_limit_exceeded_total{source="stored"}[1m])')["result"]
            )
        return False

    flags = ["--config.file=config.yaml", "--storage.tsdb.path=data", f"--web.listen-address={address}"]
    with subprocess.Popen(["prometheus", *flags], cwd=folder) as process:
        try:
            until(has_rates, "two scrapes", SECONDS)
            yield call
        finally:
            process.kill()


def test_promtool_accepts_the_rule_file() -> None:
    need_program("promtool", "prometheus")
    subprocess.run(["promtool", "check", "rules", RULES], check=True, timeout=SECONDS)


def test_every_rule_runs_on_series_that_exist_and_a_full_prefix_sets_off_its_alerts(
    ask: Ask, member: testing.Server
) -> None:
    [written] = yaml.safe_load(RULES.read_text())["groups"]
    for selector in {each for rule in written["rules"] for each in re.findall(r"\w+\{.*?\}", rule["expr"])}:
        assert selector.startswith(OF_OTHER_SETUPS) or ask("query", query=selector)["result"], selector
    with pytest.raises(pyetcd.NoSpace):
        member.client().put("/a/2", bytes(90))

    def rules() -> list[dict[str, Any]]:
        return ask("rules")["groups"][0]["rules"]

    def of_limits() -> set[str]:
        return {rule["name"] for rule in rules() if rule["alerts"] and "Limit" in rule["name"]}

    until(lambda: of_limits() == {"EtcdLimitNear", "EtcdLimitExceeded"}, "the alerts", SECONDS)
    assert [rule["health"] for rule in rules()] == ["ok"] * len(written["rules"])


def test_every_query_of_the_dashboard_has_data_and_the_labels_of_its_legend(ask: Ask) -> None:
    def filled(query: str) -> str:
        return re.sub(r"\$\w+", lambda found: VARIABLES[found[0]], query)

    targets = [target for panel in DASHBOARD["panels"] for target in panel.get("targets", ())]
    assert targets
    for target in targets:
        found = ask("query", query=filled(target["expr"]))["result"]
        assert found, target
        assert set(re.findall(r"\{\{(\w+)\}\}", target["legendFormat"])) <= found[0]["metric"].keys(), target
    for variable in DASHBOARD["templating"]["list"][1:]:
        selector, label = re.findall(r"label_values\((.*), (\w+)\)", variable["query"])[0]
        assert ask(f"label/{label}/values", **{"match[]": filled(selector)}), variable
