"""Orders requests through raft and applies them. Start at `assembly`, which builds the parts, and `turn`.

`client_requests` admits reads and writes, and `requests` tracks the proposals until they are applied. `peer`
carries messages and snapshots between members, and `replication` decides what to send and what to do with it.
"""
