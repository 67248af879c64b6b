"""Member-to-member HTTP, both sides, as etcd 3.7 speaks it (its package `rafthttp`).

Start at `transport`, which carries raft's messages. `port` routes the incoming requests.
"""
