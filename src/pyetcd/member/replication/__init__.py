"""Drives raft: proposals, ticks, the log, messages and snapshots. Start at `consensus`."""
