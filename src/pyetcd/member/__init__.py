"""Orders requests through raft and applies them. Start at `_assembly`, which builds the parts, and `turn`."""
