"""Times `pyetcd.explore` on a million keys: `python -m tests.explore.million_keys [ETCD_EXECUTABLE]`."""

import resource
import sys
import time
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from pyetcd import connect, explore
from tests.explore.explore_data import fill
from tests.interop.servers import ETCD, RealEtcd


def main(executable: Path) -> None:
    with (
        TemporaryDirectory() as directory,
        closing(RealEtcd(executable, Path(directory), unsafe_no_fsync="true")) as server,
        connect(server.client_url, timeout=60) as client,
    ):
        for team in range(1000):
            fill(client, {b"/pods/team-%d/web-%d" % (team, pod): b"x" * 100 for pod in range(1000)})
        for name, run in {
            "flat entries": lambda: len(explore.list_keys(client).entries),
            "root entries": lambda: len(explore.list_keys(client, separator=b"/").entries),
            "folders": lambda: len(explore.list_keys(client, b"/pods/", separator=b"/").entries),
            "keys measured": lambda: explore.finish(explore.space(client, depth=2)).total.keys,
            "bytes exported": lambda: sum(len(step.result) for step in explore.export(client)),
        }.items():
            began, cpu = time.monotonic(), time.process_time()
            print(f"{run()} {name}: {time.monotonic() - began:.2f} s, {time.process_time() - cpu:.2f} s CPU")
    print(f"peak memory: {resource.getrusage(resource.RUSAGE_SELF).ru_maxrss >> 10} MiB")


if __name__ == "__main__":
    main(Path(sys.argv[1]) if sys.argv[1:] else ETCD)
