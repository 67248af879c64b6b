"""For the database's tests: a disk that fails, random commits, and the content that they should leave."""

from __future__ import annotations

import errno
import random
from pathlib import Path

from pyetcd.store.storage.bolt import Database
from tests.support.recording_files import Operation, RecordingFiles

Content = dict[bytes, dict[bytes, bytes]]


class FailingFiles(RecordingFiles):
    """The operation numbered `fail_at` raises, and so do all later ones."""

    def __init__(self, root: Path) -> None:
        self.fail_at: int | None = None
        self.error = OSError(errno.ENOSPC, "No space left on device")
        super().__init__(root)

    def _record(self, operation: Operation) -> None:
        if self.fail_at is not None and len(self.operations) >= self.fail_at:
            raise self.error
        super()._record(operation)


def place(directory: Path, files: dict[str, bytes]) -> Path:
    """Write a crash's leftovers into a fresh directory; returns the database's path."""
    directory.mkdir(parents=True, exist_ok=True)
    for name in ("db", "db.sum"):
        path = directory / name
        path.unlink(missing_ok=True)
        if name in files:
            path.write_bytes(files[name])
    return directory / "db"


def content(database: Database) -> Content:
    """All buckets of the current state."""
    return {
        name: dict(database.pages.scan(bucket, b"", None, 0))
        for name, bucket in database.state.buckets.items()
    }


def change(database: Database, changes: dict[bytes, dict[bytes, bytes | None]], fill: float = 0.5) -> None:
    """Apply the changes in one commit."""
    commit = database.begin()
    for bucket, values in changes.items():
        for _ in commit.apply(bucket, sorted(values), values, fill):
            pass
    database.commit(commit)


def applied(before: Content, changes: dict[bytes, dict[bytes, bytes | None]]) -> Content:
    """Return the content that `change` should produce."""
    after = {bucket: dict(values) for bucket, values in before.items()}
    for bucket, values in changes.items():
        target = after.setdefault(bucket, {})
        for key, value in values.items():
            if value is None:
                target.pop(key, None)
            else:
                target[key] = value
    return after


def random_changes(
    rnd: random.Random, before: Content, revision: int
) -> dict[bytes, dict[bytes, bytes | None]]:
    """Appends, puts and deletes as etcd mixes them, and now and then a mass of one kind."""
    changes: dict[bytes, dict[bytes, bytes | None]] = {
        b"meta": {b"consistent_index": revision.to_bytes(8, "big")}
    }
    keys = changes.setdefault(b"key", {})
    for sub in range(rnd.choice([0, 1, 5, 40, 200])):
        size = rnd.choice([0, 20, 300, 300, 2000, 9000]) if rnd.random() < 0.3 else 100
        keys[revision.to_bytes(8, "big") + b"_" + sub.to_bytes(8, "big")] = rnd.randbytes(size)
    known = sorted(before.get(b"key", {}))
    if known and rnd.random() < 0.5:
        first = rnd.randrange(len(known))
        for key in known[first : first + rnd.choice([1, 10, 1000])]:
            keys[key] = None
    leases = changes.setdefault(b"lease", {})
    for _ in range(rnd.choice([0, 0, 3, 100])):
        leases[rnd.randrange(300).to_bytes(8, "big")] = None if rnd.random() < 0.4 else rnd.randbytes(12)
    return changes
