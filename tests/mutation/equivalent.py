"""Mutants that no test should fail on, each with the reason. An edit of its line renames a mutant."""

from __future__ import annotations

TUNING = "moves a threshold that only trades time or memory, and that nothing promises"

EQUIVALENT: dict[str, str] = {
    "auth/simple_tokens.py:SimpleTokens.disable:d45c54": "a cached caller is only a name and its revision",
    "lease/deadlines.py:Deadlines.add:be0672": TUNING,
    "lease/deadlines.py:_freed:2daf19": TUNING,
    "lease/lessor.py:Lessor._in_slices:004cb6": "the full slice comes with the next shard, or at the end",
    "lease/lessor.py:Lessor.remaining_seconds:d6835b": "`_expiry` is infinite there too",
    "lease/lessor.py:Lessor.take_checkpoints:c619b4": "discarding from a tick that it has left does nothing",
    "lease/revoker.py:Revoker._pump:6dd6e7": "with no room, `take_expired` takes nothing",
    "lease/revoker.py:Revoker._wait:29a86f": TUNING,
    "member/replication/snapshot_in.py:Installer._open:c68d0d": "only the version is read of this membership",
    "mvcc/events.py:EventReader.read:4f9999": "it is read only after a row has set it",
    "mvcc/watch/index.py:_mix:3dec97": "the priorities are as random, by their upper bits",
    "peer/clock.py:parse_time:26ec65": "`fromisoformat` ignores digits after the sixth",
    "peer/pipeline.py:_Post.on_event:96234b": "a plain request gets no other event",
    "peer/stream_in.py:IncomingStream._dial:5e8d0c": "cancelling a timer that has fired does nothing",
    "raft/core.py:Raft.__init__:b420d8": "`reset` sets it before the first tick",
    "raft/step.py:_applied_snapshot:61562a": TUNING,
}
