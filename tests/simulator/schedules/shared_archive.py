"""A schedule in which two clusters write to one archive."""

from __future__ import annotations

from dataclasses import replace

from pyetcd.server.archive.replay import Wish
from tests.simulator.schedules.archive import CONFIG, archived, write
from tests.simulator.schedules.healing_decisions import found_alone
from tests.simulator.schedules.stage import Schedule, Stage


async def a_test_copy_expires_nothing_of_another_cluster(stage: Stage) -> None:
    store, [production], copy = stage.cluster.archive, stage.machines, stage.cluster.pool[1]
    first = await write(stage, production)
    await archived(stage, first)
    [timeline] = store.folders()
    copy.own_settings["archive"] = replace(CONFIG, base_interval_seconds=2.0, retention_seconds=3.0)
    await found_alone(stage, copy)
    for _ in range(10):
        await write(stage, production, 5)
        await write(stage, copy, 5)
    own, other = sorted(store.catalogs(), key=lambda catalog: catalog.timeline.name != timeline)
    assert other.windows()[0].start.revision > first, "the copy has expired its own past"
    assert store.restore(Wish(first), [own])[0] == first


SCHEDULES = (Schedule(a_test_copy_expires_nothing_of_another_cluster, 1, {"archive": CONFIG}),)
