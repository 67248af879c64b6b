"""A scan whose pages were asked for touches no page that is not in memory."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.store.storage.bolt import Database
from pyetcd.store.storage.bolt.absence import absent_after
from pyetcd.store.storage.bolt.tree import SCAN_BYTES, Pages
from pyetcd.store.storage.files import OsFiles
from tests.simulator.world.pages import PAGE_BYTES, ColdMap, watched_lookups
from tests.store.storage.bolt_disk import change


@pytest.mark.parametrize(("value_bytes", "rows"), [(500, 1), (500, 1000), (5000, 1), (5000, 1000)])
def test_a_slice_is_paged_in_also_below_the_next_branch(tmp_path: Path, value_bytes: int, rows: int) -> None:
    keys = [b"%017d" % number for number in range(3000)]
    database = Database.open(OsFiles(), str(tmp_path / "db"), sync=False)
    change(database, {b"key": dict.fromkeys(keys, bytes(value_bytes))})
    map, bucket = ColdMap(database.fd, database.size_bytes), database.state.buckets[b"key"]
    pages = Pages("", PAGE_BYTES, map)
    for key in keys[:1500:13]:
        map.chill()
        while missing := absent_after(pages, bucket, key + b"\0", rows):
            map.fetch(missing, PAGE_BYTES)
        with watched_lookups():
            assert pages.scan(bucket, key + b"\0", None, rows, SCAN_BYTES)
        assert not map.touched
        assert map.cold, "it reads only a part"
    database.close()
