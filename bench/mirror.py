"""Measures the client's mirror at several sizes: `python -m bench.mirror`.

One change is a put, the wait for it in the mirror's `changes`, and a look-up of its key. The sizes take
turns in rounds, against one member that does not fsync. All figures are the client's CPU time, and those of
a change and a snapshot are medians.
"""

from __future__ import annotations

import argparse
import random
from statistics import median
from tempfile import TemporaryDirectory
from time import process_time

import pyetcd
from bench.pages import add_out, table, write_page
from pyetcd.client.txn import put, when
from pyetcd.testing import Server

SIZES = (100, 10_000, 100_000)
ROUNDS = 201
CHANGES_PER_ROUND = 20
PUTS_PER_TRANSACTION = 100
VALUE = b"v" * 256


class Subject:
    """A mirror of `size` keys, and its measurements."""

    def __init__(self, client: pyetcd.Client, size: int) -> None:
        self.client = client
        self.keys = [f"{size}/{number:06}" for number in range(size)]
        for at in range(0, size, PUTS_PER_TRANSACTION):
            client.txn(when().then(*[put(key, VALUE) for key in self.keys[at : at + PUTS_PER_TRANSACTION]]))
        started = process_time()
        self.mirror = client.mirror(f"{size}/")
        self.load_seconds = process_time() - started
        self.changes = self.mirror.changes()
        assert len(next(self.changes).events) == size
        self.change_seconds: list[float] = []
        self.snapshot_seconds: list[float] = []

    def time_changes(self) -> None:
        started = process_time()
        for key in random.choices(self.keys, k=CHANGES_PER_ROUND):
            revision = self.client.put(key, VALUE).revision
            assert next(self.changes).revision == self.mirror[key].mod_revision == revision
        self.change_seconds.append((process_time() - started) / CHANGES_PER_ROUND)

    def time_snapshot(self) -> None:
        self.mirror.wait_revision(self.client.put(self.keys[0], VALUE).revision)
        started = process_time()
        self.mirror.snapshot()
        self.snapshot_seconds.append(process_time() - started)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench.mirror", description=__doc__)
    parser.add_argument("--rounds", type=int, default=ROUNDS, help=f"of each size (default {ROUNDS})")
    add_out(parser, "mirror")
    options = parser.parse_args()
    with TemporaryDirectory() as directory, Server(directory) as server:
        client = server.client(timeout=60)
        subjects = [Subject(client, size) for size in SIZES]
        for measure in (Subject.time_changes, Subject.time_snapshot):
            for subject in subjects * options.rounds:
                measure(subject)
    rows = []
    for subject in subjects:
        change, snapshot = median(subject.change_seconds), median(subject.snapshot_seconds)
        row = len(subject.keys), change * 1e6, snapshot * 1e6, subject.load_seconds * 1e3
        rows.append([f"{figure:,.0f}" for figure in row])
    method = (
        f"CPU time of the blocking client, with values of {len(VALUE)} bytes. Each mirror is loaded once. "
        f"The other figures are medians of {options.rounds} rounds that alternate between the sizes."
    )
    figures = table([], ["keys", "one change with its put, µs", "a new snapshot, µs", "loading, ms"], rows)
    print(write_page(options.out, None, "The mirror of the Python client", method, figures))


if __name__ == "__main__":
    main()
