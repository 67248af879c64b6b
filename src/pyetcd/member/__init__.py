"""Orders requests through raft and applies them. Start at `assembly`, which builds the parts, and `turn`."""
