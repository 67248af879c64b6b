"""Mutants that no test should fail on, each with the reason. An edit of its line renames a mutant."""

from __future__ import annotations

TUNING = "moves a threshold that only trades time or memory, and that nothing promises"

EQUIVALENT: dict[str, str] = {
    "store/auth/simple_tokens.py:SimpleTokens.__init__:eeb326": "no caller is cached yet, at any revision",
    "store/auth/simple_tokens.py:SimpleTokens.disable:d45c54": (
        "a cached caller is only a name and its revision"
    ),
    "store/lease/deadlines.py:Deadlines.add:be0672": TUNING,
    "store/lease/deadlines.py:_freed:2daf19": TUNING,
    "store/lease/lessor.py:Lessor._in_slices:004cb6": (
        "the full slice comes with the next shard, or at the end"
    ),
    "store/lease/lessor.py:Lessor.demote:2d7fa1": (
        "a member that is not primary has nothing queued or waiting"
    ),
    "store/lease/lessor.py:Lessor.remaining_seconds:d6835b": "`_expiry` is infinite there too",
    "store/lease/lessor.py:Lessor.take_checkpoints:c619b4": (
        "discarding from a tick that it has left does nothing"
    ),
    "store/lease/lessor.py:Lessor.take_expired:e246f6": (
        "it has left that tick, and `not_revoked` queues it anyway"
    ),
    "store/lease/revoker.py:Revoker._pump:6dd6e7": "with no room, `take_expired` takes nothing",
    "store/lease/revoker.py:Revoker._wait:29a86f": TUNING,
    "member/membership/version_keeper.py:VersionKeeper._migrate:07d7d5": "equal versions are never migrated",
    "member/bootstrap/opening.py:_Opening._continue:6cd676": "two rows or three, neither is fewer than two",
    "member/requests.py:RequestIds.__init__:d623f3": "no suffix is negative",
    "member/replication/snapshot_in.py:Installer._open:c68d0d": "only the version is read of this membership",
    "store/mvcc/events.py:EventReader.read:4f9999": "it is read only after a row has set it",
    "store/mvcc/revision.py:bucket_key:5118e0": "the general path builds the same key",
    "store/mvcc/watch/hub.py:WatchHub.on_change:bdbccc": (
        "with no watchers, the rest only sets the same revision"
    ),
    "store/mvcc/watch/index.py:_Ranges.collect:565718": (
        "no range of a subtree that ends at the key contains it"
    ),
    "store/mvcc/watch/index.py:_insert:ba03d8": "`_mix` is a bijection, so no two priorities are equal",
    "store/mvcc/watch/index.py:_mix:3dec97": "the priorities are as random, by their upper bits",
    "member/peer/clock.py:parse_time:26ec65": "`fromisoformat` ignores digits after the sixth",
    "member/peer/headers.py:sends_streams:3a806c": "`_WITH_STREAMS` holds the local version too",
    "member/peer/msgappv2.py:MsgAppV2Decoder.__init__:d88afc": (
        "the head of each batch sets it before it is read"
    ),
    "member/peer/pipeline.py:_Post.on_event:96234b": "a plain request gets no other event",
    "member/peer/snapshot_out.py:_Upload._event:2745ba": (
        "the next write or wait raises the same failure first"
    ),
    "member/peer/stream_in.py:IncomingStream._dial:5e8d0c": "cancelling a timer that has fired does nothing",
    "member/peer/stream_out.py:Outbox.queue:e60c1c": "a second flush of a turn finds nothing to send",
    "raft/core.py:Raft.__init__:b420d8": "`reset` sets it before the first tick",
    "raft/describe.py:quote:dfdc1a": "`surrogateescape` yields no surrogate above U+DCFF",
    "raft/step.py:_applied_snapshot:61562a": TUNING,
}
