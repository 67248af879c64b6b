"""Orders requests through raft and applies them. Start at `member`, which builds the parts, and `turn`."""
