"""Names the paths, headers and texts of the requests between members that are not raft's."""

from typing import Final

# etcd's

MEMBERS: Final = "/members"
PROMOTE: Final = "/members/promote/"
HASH_KV: Final = "/members/hashkv"
VERSION: Final = "/version"
LEASES: Final = "/leases"
LEASES_INTERNAL: Final = "/leases/internal"
DOWNGRADE_ENABLED: Final = "/downgrade/enabled"
CLUSTER_ID: Final = "X-Etcd-Cluster-Id"
MISMATCH: Final = "cluster ID mismatch"
LEASE_BEHIND: Final = "waiting for node to catch up its applied index has timed out"
ID_NOT_FOUND: Final = "membership: ID not found"
NOT_A_LEARNER: Final = "membership: can only promote a learner member"

# Ours

AUTOPILOT: Final = "/pyetcd/autopilot/"  # and the paths below it: see `server.autopilot.id_requests`
COMPACTION: Final = "/pyetcd/compaction"
COMPARE: Final = "/pyetcd/compare"
FITNESS: Final = "/pyetcd/fitness"
LINKS: Final = "/pyetcd/links"
SURVEY: Final = "/pyetcd/survey"
OWN_HASH_KV: Final = "/pyetcd/hashkv"  # the same as HASH_KV, but it cannot stall a Go member
OUTVOTED: Final = b"outvoted"  # a body for COMPARE
UNDECIDED: Final = b"undecided"  # a response to it
INCARNATION: Final = "X-Pyetcd-Incarnation"
EMPTY: Final = "X-Pyetcd-Empty"  # the sender began empty, and has applied no client's write
LATEST: Final = "X-Pyetcd-Latest"  # revision 0 means the latest, even after a compaction at revision 0
DATABASE_BYTES: Final = "X-Pyetcd-Database-Bytes"
TOKEN_HASH: Final = "X-Pyetcd-Token-Hash"
LOG_STALL: Final = "X-Pyetcd-Log-Stall-Seconds"
DATABASE_STALL: Final = "X-Pyetcd-Database-Stall-Seconds"
