"""A member with TLS and authentication, `etcdctl ui` for it, and a browser. Each lasts for one test file."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest

import pyetcd
from tests.clusters.programs import GO, OURS, executable
from tests.interop.tls_servers import TlsServer
from tests.support.certificates import Authority
from tests.support.missing import missing
from tests.tools.ui.ui_harness import SECONDS, Ui


@pytest.fixture(scope="module")
def browser():
    from tests.tools.ui.browser import CHROMIUM, NO_CHROMIUM, chromium  # `make test` has no Playwright

    if CHROMIUM is None:
        missing("chromium", NO_CHROMIUM)
    with chromium() as running:
        yield running


@pytest.fixture(scope="module", params=[OURS, GO])
def kind(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def options(kind: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, str]]:
    """How root connects to the member. The user ann may read and write /team/, and read /shared/."""
    directory = tmp_path_factory.mktemp("member")
    authority = Authority(directory)
    cert, key = authority.issue("member", ["127.0.0.1"])
    tls = {"cert_file": cert, "key_file": key, "trusted_ca_file": authority.ca}
    with closing(
        TlsServer(executable(kind), directory, bcrypt_cost=4, unsafe_no_fsync=True, **tls)
    ) as member:
        options = {
            "endpoints": member.client_url,
            "cacert": str(authority.ca),
            "cert": str(cert),
            "key": str(key),
        }
        with pyetcd.connect(**options, timeout=SECONDS) as client:
            for user, role in ("root", "root"), ("ann", "team"):
                client.auth.add_user(user, f"{user}-secret")
                client.auth.add_role(role)
                client.auth.grant_role(user, role)
            client.auth.grant_permission("team", "readwrite", "/team/", prefix=True)
            client.auth.grant_permission("team", "read", "/shared/", prefix=True)
            client.auth.enable()
        yield options | {"user": "root", "password": "root-secret"}


@pytest.fixture(scope="module")
def flags(options: dict[str, str]) -> list[str]:
    return [f"--{name}={value}" for name, value in options.items()]


@pytest.fixture
def root(options: dict[str, str]) -> Iterator[pyetcd.Client]:
    """A client of the member, which has no keys and no leases at first."""
    with pyetcd.connect(**options, timeout=SECONDS) as client:
        client.delete("", prefix=True)
        for lease in client.leases.ids():
            client.leases.revoke(lease)
        yield client


@pytest.fixture(scope="module")
def shared_tab(browser, flags):
    from tests.tools.ui.browser import Tab

    with Ui(*flags, "--write") as ui, Tab(browser, ui) as tab:
        yield tab


@pytest.fixture
def tab(shared_tab):
    """Root's page, with --write. An uncaught error in the page fails the test."""
    shared_tab.errors.clear()
    yield shared_tab
    assert shared_tab.errors == []
