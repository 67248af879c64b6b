"""Leases: their grants, renewals, attached keys and expiry.

Start at `lessor`. On the leader, `revoker` proposes the revocation of expired leases, and `checkpointer`
records the remaining time of long ones. `pyetcd.member.leasing` connects them to raft.
"""
