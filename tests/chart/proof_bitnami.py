"""The manual's way from Bitnami's chart and back. `like_bitnami` stands for that chart."""

from __future__ import annotations

import pytest

from tests.chart.bitnami import (
    FIRST,
    NAME,
    THEIR_CHART,
    add_users,
    await_versions,
    check_that_nothing_is_lost,
    their_values,
    values_under,
)
from tests.chart.helm import Refused
from tests.chart.holder import Holder
from tests.chart.images import GO_35, GO_36
from tests.chart.stage import ON_THESE_NODES, Site


@pytest.mark.parametrize(
    ("image", "replicas", "helm_4"),
    [(GO_35, 3, False), (GO_36, 3, True), (GO_36, 1, False)],
    ids=["3.5", "3.6", "one member"],
)
def test_data_users_and_a_running_client_come_along_and_go_back(
    site: Site, image: str, replicas: int, helm_4: bool
) -> None:
    theirs = their_values(image, replicas)
    site.apply(theirs, "store", f"--server-side={str(helm_4).lower()}", chart=THEIR_CHART)
    members = site.settle(replicas, NAME)
    add_users(site)
    holder = Holder(site, f"--address={NAME}:2379", "--user=shop", "--password=secret", "--write")
    holder.await_write()

    ours = values_under("From Bitnami's chart") | {"replicas": replicas, "image": ON_THESE_NODES["image"]}
    for forgotten in ("fullnameOverride", "peerServiceName", "selectorLabels"):
        with pytest.raises(Refused, match=f"{forgotten} cannot change"):
            site.apply(ours | {forgotten: None})
    with pytest.raises(Refused, match=r"tls\.peer\.enabled cannot change"):
        site.apply(ours | {"tls": {"peer": {"enabled": True, "secret": "peers"}}})
    site.kubectl("annotate", "secret", NAME, f"{NAME}-jwt-token", "helm.sh/resource-policy=keep")
    site.apply(ours)
    assert site.settle(replicas, NAME) == members
    await_versions(site, '"storage":"3.7.0"')
    check_that_nothing_is_lost(site, holder)

    site.ctl(FIRST, "downgrade", "enable", "3.6")
    await_versions(site, '"storage":"3.6.0"')
    site.apply(theirs | {"image": GO_36}, chart=THEIR_CHART)
    assert site.settle(replicas, NAME) == members
    await_versions(site, '"etcdserver":"3.6.')
    check_that_nothing_is_lost(site, holder)
