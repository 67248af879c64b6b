"""Measures `etcdctl archive log KEY` on a made-up day: `python -m tests.server.archive.long_search [WRITES]`.

Each write is a batch of its own, as at a dozen writes a second, and that is the most work for a search. One
in ten has a failed transaction beside it. The same search for all keys shows what a replay costs.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest, RequestHeader
from pyetcd.proto.rpc_pb2 import Compare, PutRequest, RequestOp, TxnRequest
from pyetcd.server.archive.batches import Moment, batch_of
from pyetcd.server.archive.objects import open_objects
from tests.server.archive.made_timelines import Made, delete

SEGMENT_WRITES = 116  # in ten seconds, of a million a day
KEYS = 10_000
ONE_KEY, FAILED = 0x16, 0x20002  # outcomes


def make(location: str, writes: int) -> str:
    made = Made(open_objects(location))
    for first in range(0, writes, SEGMENT_WRITES):
        batches, end = [], made.end
        for number in range(first, min(first + SEGMENT_WRITES, writes)):
            header = RequestHeader(ID=1 << 60 | number, username=f"user{number % 7}", auth_revision=9)
            put = PutRequest(key=b"/team/%05d" % (number % KEYS), value=bytes(256))
            requests = [InternalRaftRequest(header=header, put=put)]
            if number % 10 == 2:
                stale = Compare(key=put.key, target=Compare.MOD, mod_revision=1)
                update = TxnRequest(compare=[stale], success=[RequestOp(request_put=put)])
                requests.append(InternalRaftRequest(header=header, txn=update))
            entries = [each.SerializeToString() for each in requests]
            end = Moment(end.entry + len(entries), end.revision + 1, end.unix_ms + 86)
            batches.append(batch_of(*end, entries, outcomes=[ONE_KEY, FAILED][: len(entries)]))
        made.write(batches, end)
    made.segment([delete(b"/team/", b"/team0")])
    return made.name


def measure(*arguments: str) -> None:
    began = time.monotonic()
    command = [Path(sys.executable).with_name("etcdctl"), "archive", "log", *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as search:
        lines = sum(1 for _ in search.stdout)
        _, status, used = os.wait4(search.pid, 0)
    assert status == 0
    seconds = f"{time.monotonic() - began:.1f} s, {used.ru_utime + used.ru_stime:.1f} s of CPU"
    print(f"{arguments[0]}: {lines} changes, {seconds}, {used.ru_maxrss >> 10} MiB")


if __name__ == "__main__":
    with TemporaryDirectory() as directory:
        timeline = make(directory, int(sys.argv[1]) if sys.argv[1:] else 1_000_000)
        for wanted in "/team/00042", "--deletions":
            measure(wanted, f"--from={directory}", f"--timeline={timeline}")
