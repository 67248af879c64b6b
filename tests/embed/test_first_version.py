"""The first client of a new single member sees its final versions."""

import asyncio
import json
from pathlib import Path
from urllib.request import urlopen

import pytest

from pyetcd import embed
from pyetcd.member.membership.version_keeper import VersionKeeper
from pyetcd.store.cluster.versions import SERVER, Version


def test_a_member_serves_only_after_a_late_decision(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    propose = VersionKeeper._propose

    async def late(keeper: VersionKeeper, version: Version) -> None:
        await asyncio.sleep(0.5)
        await propose(keeper, version)

    monkeypatch.setattr(VersionKeeper, "_propose", late)
    with embed.Member(tmp_path / "data") as member, urlopen(f"{member.client_url}/version") as response:
        versions = json.load(response)
    assert versions["etcdcluster"] == versions["storage"] == str(SERVER.of_cluster)
