"""Compares each row of the page of what is supported with the code, a running member, or etcd 3.7.5's names.

A name that etcd lacks gets its row from docs/compatibility.md.
"""

from __future__ import annotations

import urllib.error
import urllib.request
from collections.abc import Iterator

import grpc
import pytest
from reference.markdown import read_table
from reference.support_page import DIFFERENCES, names_of_etcd, pairs_of_etcd

from pyetcd.config import no_effect
from pyetcd.config.features import FEATURES
from pyetcd.config.flag_table import BY_NAME, FLAGS, ValueKind
from pyetcd.proto import election_pb2, health_pb2, lock_pb2, rpc_pb2
from pyetcd.server.api import routes
from pyetcd.server.api.gateway.paths import PATHS
from pyetcd.server.api.server import STREAMS, UNARY
from tests.docs.compatibility import Row, table
from tests.interop.servers import Etcd

REAL_FLAGS = set(names_of_etcd("flags"))  # the flags that Go etcd accepts
REAL_FAMILIES = pairs_of_etcd("families")
# A single member does not export these.
OF_CLUSTERS = {name for name in REAL_FAMILIES if name.startswith("etcd_network_")} | {
    "pyetcd_other_copy",
    "pyetcd_peer_lookup_failing",
}
OF_REFUSALS = {
    "pyetcd_prefix_refused_since_timestamp_seconds",
    "pyetcd_writes_refused_since_timestamp_seconds",
    "pyetcd_wire_refusals_total",
    "pyetcd_flow_control_total",
    "pyetcd_limit_exceeded_total",
    "pyetcd_limit_max",
    "pyetcd_limit_use",
    "pyetcd_limits_highest_use_ratio",
}  # appear with their first row
# These appear with TLS.
OF_CERTIFICATES = {"pyetcd_certificate_expiry_timestamp_seconds", "pyetcd_certificate_lifetime_seconds"}
NOT_THIS_METHOD = 501  # the gateway's status for a GET of a known path


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    """A member at log level debug with an archive and the autopilot. Some paths and metrics need them."""
    directory = tmp_path_factory.mktemp("member")
    etcd = Etcd(
        directory, metrics="extensive", log_level="debug", autopilot="true", archive=directory / "archive"
    )
    yield etcd
    etcd.close()


def all_rpcs() -> set[str]:
    return {
        f"{service.full_name}/{method.name}"
        for file in (rpc_pb2, lock_pb2, election_pb2, health_pb2)
        for service in file.DESCRIPTOR.services_by_name.values()
        for method in service.methods
    }


def ended(member: Etcd, name: str) -> grpc.StatusCode:
    """Return the status code of a call with a malformed request."""
    try:
        list(member.channel.stream_stream(f"/{name}")(iter([b"\xff"]), timeout=10))
    except grpc.RpcError as error:
        return error.code()
    return grpc.StatusCode.OK


def listed_flags() -> dict[str, Row]:
    return {name.removeprefix("--"): row for name, row in table("Flags").items()}


def status(url: str, method: str = "GET", body: bytes | None = None) -> int:
    request = urllib.request.Request(url, body, method=method)
    try:
        with urllib.request.urlopen(request, timeout=10) as response:
            return int(response.status)
    except urllib.error.HTTPError as error:
        return error.code


def test_every_rpc_is_listed_as_the_dispatcher_has_it() -> None:
    rows = table("RPCs")
    assert set(rows) == all_rpcs()
    served = {name.removeprefix("/") for name in (*UNARY, *STREAMS)}
    assert {name for name, row in rows.items() if not row.is_missing} == served


def test_an_rpc_is_unimplemented_just_where_it_is_listed_as_missing(member: Etcd) -> None:
    for name, row in table("RPCs").items():
        code = ended(member, name)
        assert (code is grpc.StatusCode.UNIMPLEMENTED) == row.is_missing, (name, code)


def test_a_path_of_the_client_port_is_served_just_where_it_is_not_listed_as_missing(member: Etcd) -> None:
    for path, row in table("HTTP paths of the client ports").items():
        query = "?seconds=1" if path.startswith("/debug/pprof/") else ""
        assert (status(member.client_url + path + query) == 404) == row.is_missing, path


def test_a_path_of_the_peer_port_is_served_just_where_it_is_not_listed_as_missing(member: Etcd) -> None:
    """An unknown path answers 404 to every method."""
    assert {status(member.peer_url + "/nothing", method) for method in ("GET", "POST")} == {404}
    for path, row in table("HTTP paths of the peer ports").items():
        found = {status(member.peer_url + path, method, b"") for method in ("GET", "POST")}
        assert (found == {404}) == row.is_missing, (path, found)


@pytest.mark.parametrize(("kind", "port"), [("client", routes.Port.CLIENT), ("peer", routes.Port.PEER)])
def test_every_path_that_a_port_serves_is_listed(kind: str, port: routes.Port) -> None:
    """A route that ends with a slash stands for the paths below it."""
    listed = table(f"HTTP paths of the {kind} ports")
    for path in (route.path.partition("?")[0] for route in routes.PATHS if port in route.ports):
        below = [name for name in listed if path.endswith("/") and f"{name}/".startswith(path)]
        assert path in listed or below, path


def test_the_page_of_differences_has_no_row_that_says_only_works() -> None:
    page = DIFFERENCES.read_text()
    paths = ("HTTP paths of the client ports", "HTTP paths of the peer ports")
    for heading in ("RPCs", *paths, "Flags", "Feature gates", "Metrics"):
        for name, cells in read_table(page, heading).items():
            assert cells["state"] != "works" or cells["remarks"], name


def test_every_path_of_the_gateway_is_listed_with_its_rpc_and_is_as_that_is(member: Etcd) -> None:
    rows, rpcs = table("Paths of the JSON gateway"), table("RPCs")
    assert {path: "/" + row.cells["RPC"].strip("`") for path, row in rows.items()} == PATHS
    for path, row in rows.items():
        assert row.state == rpcs[row.cells["RPC"].strip("`")].state, path
        assert status(member.client_url + path) == NOT_THIS_METHOD, path
    assert status(member.client_url + "/v3/nothing") == 404


def test_every_flag_of_etcd_is_taken_and_listed_and_no_other() -> None:
    ours = {flag.name for flag in FLAGS if flag.kind is not ValueKind.IGNORED}
    rows = listed_flags()
    assert set(rows) == ours
    assert {name for name in ours if rows[name].state != "beyond etcd"} == REAL_FLAGS


def test_a_flag_that_changes_nothing_is_listed_so_and_named_at_the_start() -> None:
    idle = {name for name, row in listed_flags().items() if row.state not in ("works", "beyond etcd")}
    assert idle == set(no_effect.FLAGS)
    assert all(BY_NAME[name].field for name in no_effect.FLAGS)


def test_every_feature_gate_is_listed_and_those_that_change_nothing_are_named_at_the_start() -> None:
    rows = table("Feature gates")
    assert set(rows) == set(FEATURES)
    assert {name for name, row in rows.items() if row.state not in ("works", "beyond etcd")} == set(
        no_effect.GATES
    )


def test_every_metric_family_of_etcd_is_listed_with_its_type_and_there(member: Etcd) -> None:
    rows = table("Metrics")
    assert {name: row.cells["type"] for name, row in rows.items() if row.state == "works"} == REAL_FAMILIES
    member.put(b"k", b"v")
    member.range(b"k")
    assert status(member.client_url + "/readyz") == 200  # their metrics appear after the first check
    with urllib.request.urlopen(member.client_url + "/metrics", timeout=20) as response:
        lines = response.read().decode().splitlines()
    found = {line.split()[2]: line.split()[3] for line in lines if line.startswith("# TYPE ")}
    listed = {name: row.cells["type"] for name, row in rows.items()}
    assert found.items() <= listed.items()
    of_learners = {name for name in listed if name.startswith("pyetcd_shadow_")}
    of_learners |= {"pyetcd_is_replica", "pyetcd_learners_max"}
    assert set(listed) - set(found) <= OF_CLUSTERS | OF_REFUSALS | OF_CERTIFICATES | of_learners
