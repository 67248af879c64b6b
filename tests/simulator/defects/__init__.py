"""Known faults of the code, one module for each area. `make simulate-proof` puts each into a copy of the
code, and expects its named schedule to fail.

`ONCE_THERE` lists faults that pyetcd has had, and `IMAGINED` some that it might have. A defect has to follow
the code: if the text that it replaces is gone, the proof stops.
"""

from tests.simulator.defects import (
    archive,
    autopilot,
    bad_disks,
    decisions,
    failover,
    follower_reads,
    hashes,
    identity,
    leadership,
    leases,
    outdated_writes,
    raft,
    replicas,
    replication,
    requests,
    restarts,
    returns,
    stalls,
    storage,
    store,
    wrong_accounts,
)

AREAS = (
    archive,
    autopilot,
    bad_disks,
    decisions,
    failover,
    follower_reads,
    hashes,
    identity,
    leadership,
    leases,
    outdated_writes,
    raft,
    replicas,
    replication,
    requests,
    restarts,
    returns,
    stalls,
    storage,
    store,
    wrong_accounts,
)
DEFECTS = tuple(defect for area in AREAS for defect in area.DEFECTS)
