"""Defects in the store: applying entries, reads, watches, compaction and rights."""

from tests.simulator.defects.defect import defect

ONCE_THERE = (
    defect(
        "a range holds no pin",
        (
            "store/mvcc/ranges.py",
            'reader.pins.at(whole_main(bound), "a range"):\n            if',
            'memoryview(b""):\n            if',
        ),
        schedule="long_reads_hold_a_pin",
    ),
    defect(
        "a deletion that lists its keys holds no pin",
        (
            "store/mvcc/txn.py",
            'reader.pins.at(whole_main(bound), "a deletion that lists its keys")',
            'memoryview(b"")',
        ),
        schedule="long_reads_hold_a_pin",
    ),
    defect(
        "a transaction that only reads holds no pin",
        ("store/mvcc/txn.py", 'self._reader.pins.at(revision, "a transaction")', 'memoryview(b"")'),
        schedule="long_reads_hold_a_pin",
    ),
    defect(
        "a list that is sent in pieces holds no pin",
        ("store/mvcc/left_out.py", "self._pin = listing.reader.pins.at(", "listing.reader.pins.at("),
        schedule="list_that_is_not_read",
    ),
    defect(
        "a hash holds no pin",
        ("store/mvcc/hash.py", 'reader.pins.at(0, "a hash")', 'memoryview(b"")'),
        schedule="long_reads_hold_a_pin",
    ),
    defect(
        "a transaction that exceeds this member's quota is not applied",
        (
            "member/applying/apply.py",
            "                self._quota.on_exceeded()\n",
            "                self._quota.on_exceeded()\n"
            "                if isinstance(result, Unfinished):\n"
            "                    result.steps.close()\n"
            "                    raise errors.NO_SPACE()\n",
        ),
        schedule="quota_of_one_member",
    ),
    defect(
        "keys that are being deleted count for what a user may do",
        (
            "member/applying/state.py",
            "return self.store.existing(lease.keys if lease is not None else ())",
            "return Existing(lease.keys if lease is not None else (), None)",
        ),
        schedule="keys_that_are_being_deleted",
    ),
    defect(
        "a deletion that nobody waits for pins its revision for good",
        (
            "store/mvcc/pins.py",
            "        self.release()\n\n    def __del__(self) -> None:\n        self.release()\n",
            "        if kind is not GeneratorExit:\n            self.release()\n",
        ),
        schedule="deletion_that_nobody_waits_for",
    ),
    defect(
        "members without a key are declared corrupt",
        (
            "store/mvcc/compaction.py",
            "if keeps_any else previous, certain=certain)",
            "if keeps_any else previous)",
        ),
        (
            "store/mvcc/hash.py",
            "compact_revision, revision, compact_revision, certain=False)",
            "compact_revision, revision, compact_revision)",
        ),
        schedule="comparison_without_a_key",
    ),
    defect(
        "a member that starts during a compaction is taken for damaged",
        (
            "store/mvcc/hash.py",
            "if rows and main_of(parse_bucket_key(rows[0][0])) <= self._compacted:",
            "if False:",
        ),
        schedule="start_during_a_compaction",
    ),
    defect(
        "a watcher that was stalled skips compacted history",
        (
            "store/mvcc/watch/catchup.py",
            "if watcher.next_revision < self._history.kept_revision:",
            "if False:",
        ),
        schedule="a_stalled_watch_learns_of_a_compaction",
    ),
    defect(
        "a compaction overtakes a watcher that was up to date",
        ("store/mvcc/watch/hub.py", "        history.keep_history_for(self)\n", ""),
        schedule="steady_readers_beside_a_compaction",
    ),
)

IMAGINED = (
    defect(
        "a read-only transaction that has paused returns the newest keys under its earlier header",
        (
            "store/mvcc/txn.py",
            "seen, bound = read_at, bound_of(read_at)",
            "seen, bound = read_at, self._writer.bound",
        ),
        schedule="a_transaction_that_pauses_reads_at_the_revision_of_its_header",
    ),
    defect(
        "a watch that catches up skips a revision",
        (
            "store/mvcc/watch/catchup.py",
            "watcher.next_revision = current + 1",
            "watcher.next_revision = current + 2",
        ),
        schedule="a_watch_that_catches_up_misses_nothing",
    ),
    defect(
        "a watch that comes back misses what has just happened",
        (
            "store/mvcc/watch/hub.py",
            "if watcher.next_revision <= self._revision:",
            "if watcher.next_revision < self._revision:",
        ),
        schedule="watch_of_a_compacted_deletion",
    ),
    defect(
        "an entry is applied again after a start",
        (
            "member/applying/position.py",
            'self._backend.put(META, _INDEX, self.index.to_bytes(8, "big"))',
            'self._backend.put(META, _INDEX, (self.index - 1).to_bytes(8, "big"))',
        ),
        schedule="crash_under_load",
    ),
    defect(
        "a compaction removes what is read at its own revision",
        (
            "store/mvcc/index.py",
            "return kept == number",
            "return False",
        ),
        schedule="read_at_the_compacted_revision",
    ),
    defect(
        "progress is told to a watcher that is behind",
        (
            "store/mvcc/watch/progress.py",
            "watcher.state == LIVE and watcher.start_revision",
            "watcher.start_revision",
        ),
        schedule="a_watch_that_catches_up_misses_nothing",
    ),
    defect(
        "prev_kv is a write of the same transaction",
        ("store/mvcc/store.py", "elif change.previous <= bound_of(before):", "else:"),
        schedule="prev_kv_is_from_before_the_transaction",
    ),
    defect(
        "a sorted range that just fits claims more",
        ("store/mvcc/ranges.py", "more = 0 < limit < rows.added", "more = 0 < limit <= rows.added"),
        schedule="sorted_ranges_around_their_limit",
    ),
    defect(
        "a key that is put without a lease stays on its old one",
        ("store/mvcc/writer.py", "            if old_lease:\n", "            if old_lease and lease:\n"),
        schedule="a_put_without_a_lease_frees_its_key",
    ),
    defect(
        "cached rights outlive a change",
        (
            "store/auth/store.py",
            "        self._accounts.revision = self.revision\n        self._access.clear()\n",
            "        self._accounts.revision = self.revision\n",
        ),
        schedule="a_revoked_permission_ends_at_once",
    ),
    defect(
        "a read without values takes an updated key for new",
        ("store/mvcc/index.py", "self.origins.update(part, key, revision, old, lease)", "pass"),
        schedule="versions_outlast_a_compaction",
    ),
    defect(
        "a list that was cut short and filled up ends with OK",
        (
            "server/api/services/reply_in_pieces.py",
            "if is_complete and self._error is not None:",
            "if False:",
        ),
        schedule="lists_that_are_cut_short_end_with_an_error",
    ),
)

DEFECTS = ONCE_THERE + IMAGINED
