"""The fixtures fail a single client or lease, and start members with TLS and users."""

from __future__ import annotations

import asyncio
import ssl
import urllib.request
from collections.abc import Callable
from pathlib import Path

import pytest

import pyetcd
from pyetcd.testing import Cluster, NotReady, Server

SECONDS = 60


def test_one_client_is_cut_off_or_loses_an_answer_and_one_lease_ends(
    etcd_factory: Callable[..., Server],
) -> None:
    etcd = etcd_factory(tls=True, users={"app": "app/"})
    app, root = etcd.client(user="app", timeout=SECONDS), etcd.client(timeout=SECONDS)
    watch = app.watch("app/k")
    etcd.cut_off(app)
    root.put("app/k", "1")
    assert watch.next(0.1) is None
    with pytest.raises(pyetcd.Unavailable) as raised:
        app.get("app/k", timeout=0.1)
    assert raised.value.retryable
    etcd.reconnect(app)
    assert next(watch).text == "1"

    etcd.lose_next_answer(app, after=1)
    app.put("app/k", "2")
    with pytest.raises(pyetcd.OutcomeUnknown):
        app.put("app/k", "3")
    assert app.get_text("app/k") == "3"

    with app.lease(600) as staying, pytest.raises(pyetcd.LockLost), app.lock("app/lock", ttl=600) as ending:  # noqa: PT012
        etcd.end_lease(ending)
        assert (ending.held, staying.lost) == (False, False)

    with pytest.raises(pyetcd.PermissionDenied):
        app.put("foreign", "")
    with pytest.raises(pyetcd.Unavailable):
        etcd.client(cert=None, key=None).put("k", "v", timeout=0.2)
    options = etcd.client_options()
    context = ssl.create_default_context(cafile=options["cacert"])
    context.load_cert_chain(options["cert"], options["key"])
    urllib.request.urlopen(f"{etcd.client_url}/version", context=context, timeout=SECONDS).close()


def test_a_cluster_has_tls_and_users_too(etcd_cluster_factory: Callable[..., Cluster]) -> None:
    members = etcd_cluster_factory(size=2, tls=True, users={"app": "app/"})
    assert [each.peer_url[:6] for each in members] == ["https:"] * 2
    assert members.client(user="app", timeout=SECONDS).list("app/") == []
    with pytest.raises(pyetcd.AuthenticationFailed):
        members.client(user=None, timeout=SECONDS).get("k")


def test_a_flag_of_tls_is_never_switched_off_by_the_choice_of_a_url(tmp_path: Path) -> None:
    assert Server(tmp_path, auto_tls=True).client_url.startswith("https://")
    assert Server(tmp_path, client_cert_auth=False).client_url.startswith("http://")
    with pytest.raises(NotReady):
        Server(tmp_path, client_cert_auth=True).start()


def test_the_asyncio_client_works_in_the_tests_loop(etcd_async_client: pyetcd.AsyncClient) -> None:
    assert asyncio.run(etcd_async_client.create("k", "v", timeout=SECONDS))
