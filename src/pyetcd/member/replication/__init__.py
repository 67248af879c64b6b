"""Drives raft: proposals, ticks, the log, messages and snapshots."""
