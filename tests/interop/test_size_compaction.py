"""`--auto-compaction-mode=size` in a running member."""

import time
from contextlib import closing
from pathlib import Path

from pyetcd import connect
from pyetcd.member.upkeep.compactor import SIZE_CHECK_SECONDS
from tests.interop.servers import Etcd


def test_a_stalled_snapshot_does_not_cost_the_history_that_fits(tmp_path: Path) -> None:
    with closing(Etcd(tmp_path, unsafe_no_fsync="true")) as server:
        revisions = [server.put(b"a", bytes(1_000_000)) for _ in range(60)]
        server.flags |= {"auto-compaction-mode": "size", "auto-compaction-retention": "40MB"}
        server.restart()
        with connect(server.client_url, timeout=60) as client:
            snapshot = client.maintenance.snapshot()
            next(snapshot)  # its pin keeps the compacted pages from becoming free
            while "completed auto size compaction" not in server.printed.text():
                time.sleep(0.1)
            time.sleep(3 * SIZE_CHECK_SECONDS)  # no further compaction may follow
            assert client.get("a", revision=revisions[35])
