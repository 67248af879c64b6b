"""Mutants that no test should fail on, each with the reason. An edit of its line renames a mutant."""

from __future__ import annotations

TUNING = "moves a threshold that only trades time or memory, and that nothing promises"

EQUIVALENT: dict[str, str] = {
    "auth/simple_tokens.py:SimpleTokens.__init__:eeb326": "no caller is cached yet, at any revision",
    "auth/simple_tokens.py:SimpleTokens.disable:d45c54": "a cached caller is only a name and its revision",
    "lease/deadlines.py:Deadlines.add:be0672": TUNING,
    "lease/deadlines.py:_freed:2daf19": TUNING,
    "lease/lessor.py:Lessor._in_slices:004cb6": "the full slice comes with the next shard, or at the end",
    "lease/lessor.py:Lessor.demote:2d7fa1": "a member that is not primary has nothing queued or waiting",
    "lease/lessor.py:Lessor.remaining_seconds:d6835b": "`_expiry` is infinite there too",
    "lease/lessor.py:Lessor.take_checkpoints:c619b4": "discarding from a tick that it has left does nothing",
    "lease/lessor.py:Lessor.take_expired:e246f6": "it has left that tick, and `not_revoked` queues it anyway",
    "lease/revoker.py:Revoker._pump:6dd6e7": "with no room, `take_expired` takes nothing",
    "lease/revoker.py:Revoker._wait:29a86f": TUNING,
    "member/admin/version_keeper.py:VersionKeeper._migrate:07d7d5": "equal versions are never migrated",
    "member/bootstrap/opening.py:_Opening._continue:6cd676": "two rows or three, neither is fewer than two",
    "member/requests.py:RequestIds.__init__:d623f3": "no suffix is negative",
    "member/replication/snapshot_in.py:Installer._open:c68d0d": "only the version is read of this membership",
    "member/telemetry/process_metrics.py:ProcessMetrics._idle:11709e": "at 0 both branches give 0",
    "mvcc/events.py:EventReader.read:4f9999": "it is read only after a row has set it",
    "mvcc/revision.py:bucket_key:5118e0": "the general path builds the same key",
    "mvcc/watch/hub.py:WatchHub.on_change:bdbccc": "with no watchers, the rest only sets the same revision",
    "mvcc/watch/index.py:_Ranges.collect:565718": "no range of a subtree that ends at the key contains it",
    "mvcc/watch/index.py:_insert:ba03d8": "`_mix` is a bijection, so no two priorities are equal",
    "mvcc/watch/index.py:_mix:3dec97": "the priorities are as random, by their upper bits",
    "peer/clock.py:parse_time:26ec65": "`fromisoformat` ignores digits after the sixth",
    "peer/headers.py:sends_streams:3a806c": "`_WITH_STREAMS` holds the local version too",
    "peer/msgappv2.py:MsgAppV2Decoder.__init__:d88afc": "the head of each batch sets it before it is read",
    "peer/pipeline.py:_Post.on_event:96234b": "a plain request gets no other event",
    "peer/snapshot_out.py:_Upload._event:2745ba": "the next write or wait raises the same failure first",
    "peer/stream_in.py:IncomingStream._dial:5e8d0c": "cancelling a timer that has fired does nothing",
    "peer/stream_out.py:Outbox.queue:e60c1c": "a second flush of a turn finds nothing to send",
    "raft/core.py:Raft.__init__:b420d8": "`reset` sets it before the first tick",
    "raft/describe.py:quote:dfdc1a": "`surrogateescape` yields no surrogate above U+DCFF",
    "raft/step.py:_applied_snapshot:61562a": TUNING,
}
