"""How pods end in a service mesh, whose proxy carries their connections."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from tests.chart import mesh_proxy
from tests.chart.helm import Object
from tests.chart.stage import CUT_OFF, WAITS, Site
from tests.chart.witness import witnessed

PROXY_USER = 1337
RULES = """*nat
-A PREROUTING -p tcp --dport 2379:2380 -j REDIRECT --to-ports {proxy}
-A OUTPUT -o lo -j RETURN
-A OUTPUT -m owner --uid-owner {user} -j RETURN
-A OUTPUT -p tcp --dport {ports} -j REDIRECT --to-ports {proxy}
COMMIT
"""
ALL_PORTS = "1:65535"
PYTHON = ["sh", "-c", 'exec /usr/local/lib/pyetcd/*/bin/python3 -c "$0"']
PROXY = {
    "name": "proxy",
    "command": [*PYTHON, Path(mesh_proxy.__file__).read_text()],
    "resources": {"requests": {"cpu": "100m"}},  # or it starves on a busy machine
}
# It has the sweeper's user, and keeps starting processes.
LOGGER = {
    "name": "logger",
    "command": ["sh", "-c", "trap 'echo the logger got SIGTERM; exit' TERM; while :; do sleep 1; done"],
}
STUBBORN = {"name": "stubborn", "command": ["sh", "-c", "trap '' TERM; sleep infinity"]}
SWEPT = "ending the other processes"


def install(site: Site, *, ordinary: list[Object], native: list[Object], ports: str = ALL_PORTS) -> None:
    """Apply the chart with these sidecars. Outgoing connections to `ports` go through the proxy."""
    site.set_iptables(RULES.format(proxy=mesh_proxy.PORT, user=PROXY_USER, ports=ports))
    objects = [each for each in yaml.safe_load_all(site.manifests({})) if each]
    (pod,) = [each["spec"]["template"]["spec"] for each in objects if each["kind"] == "StatefulSet"]
    shared = {key: pod["containers"][0][key] for key in ("image", "imagePullPolicy", "securityContext")}

    def container(sidecar: Object) -> Object:
        user = {"runAsUser": PROXY_USER} if sidecar is PROXY else {}
        return shared | sidecar | {"securityContext": shared["securityContext"] | user}

    pod["containers"][:0] = map(container, ordinary)
    pod["initContainers"] = [container(each) | {"restartPolicy": "Always"} for each in native]
    site.kubectl("apply", "--filename=-", text=yaml.safe_dump_all(objects))


@pytest.mark.parametrize("ports", [ALL_PORTS, "2379:2380"], ids=["without the API", "with the API"])
def test_a_member_whose_proxy_has_ended_stops(site: Site, ports: str) -> None:
    install(site, ordinary=[PROXY, STUBBORN], native=[], ports=ports)
    members = site.settle(3)
    old = site.pod("store-2")
    with witnessed(site):
        site.api.delete("pods/store-2")
        site.until_said("store-2", CUT_OFF)
        assert site.settle(3) == members
    assert not old.processes()
    assert ("Kubernetes does not tell" in site.log("store-2")) == (ports == ALL_PORTS)


def test_native_sidecars_outlast_a_needed_member_and_get_sigterm(site: Site) -> None:
    def await_signals(pod: str) -> None:
        for sidecar in ("proxy", "logger"):
            site.until_said(pod, f"the {sidecar} got SIGTERM")

    install(site, ordinary=[], native=[PROXY, LOGGER])
    members = site.settle(3)
    with witnessed(site) as witness:
        site.crash("store-0")
        site.api.delete("pods/store-2")
        site.until_said("store-2", WAITS)
        witness.await_write(40)  # a second apart, so a member that counted as cut off would stop
        site.release()
        assert site.settle(3) == members
    await_signals("store-2")
    assert CUT_OFF not in site.log("store-2")
    assert SWEPT not in site.log("store-2")

    with_shell = site.leave_shell("store-1")
    site.api.delete("pods/store-1")
    await_signals("store-1")
    site.until(lambda: not with_shell.processes(), "the end of the shell")
    assert SWEPT in site.log("store-1")
