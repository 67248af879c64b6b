"""Writes large databases offline, which is much cheaper than puts."""

from __future__ import annotations

import random
from itertools import chain
from pathlib import Path

from pyetcd.proto.splice import key_value
from pyetcd.store.mvcc.revision import bucket_key, revision_of
from pyetcd.store.storage.backend import COMMIT_BYTES, Backend
from pyetcd.store.storage.files import OsFiles

HISTORY_EVERY = 9  # every ninth object has an older version, so a compaction frees a tenth of the database
KEPT_ENTRIES = 5000  # of the log; a new member needs a snapshot once there were more
NOISE_BYTES = 64 << 20  # values are cut from so many random bytes, further apart than a compressor looks


def objects_in(size_bytes: int, stored_bytes: int) -> int:
    """How many objects fill a database, with their history, if a record takes `stored_bytes` in it."""
    return size_bytes // stored_bytes * HISTORY_EVERY // (HISTORY_EVERY + 1)


def write_objects(path: Path, objects: int, value_bytes: int, pod_every: int = 1) -> None:
    """Add objects to an empty store. Those that are pods have the load generator's keys.

    The values are incompressible, and the same in every call.
    """
    backend = Backend.open(OsFiles(), str(path), None, sync=False)
    noise = random.Random(0).randbytes(NOISE_BYTES + value_bytes)
    for revision, number in enumerate(chain(range(objects), range(0, objects, HISTORY_EVERY)), 2):
        pod, other = divmod(number, pod_every)
        prefix = b"/registry/others-%d/" % other if other else b"/registry/pods/"
        key = prefix + b"namespace-%02d/pod-%08d" % (pod % 50, pod)
        start = revision * value_bytes % NOISE_BYTES
        value = noise[start : start + value_bytes]
        record = key_value(key, number + 2, revision, 1 if revision == number + 2 else 2, value, 0)
        backend.append(bucket_key(revision_of(revision)), record)
        if revision % (COMMIT_BYTES // value_bytes) == 0:
            backend.commit_now()
    backend.commit_now()
    backend.discard()
