"""Named schedules: scripts that reproduce a past bug, or test a guarantee that random runs rarely reach.

`stage` gives a script its cluster and its client. Each of the `MODULES` lists its scripts in `SCHEDULES`.
"""

MODULES = (
    "past_bugs",
    "past_membership_bugs",
    "past_etcd_bugs",
    "guarantees",
    "consensus",
    "log_retention",
    "overlapping_rounds",
    "follower_reads",
    "replicas",
    "failover",
    "stranded_members",
    "moved_streams",
    "ahead_of_disks",
    "stalled_disks",
    "bad_disks",
    "restarts",
    "archive",
    "shared_archive",
    "healing",
    "healing_limits",
    "healing_decisions",
    "quota",
    "slow_disks",
    "slow_spells",
    "differing_data",
    "first_entries",
    "flow_control",
    "store",
    "leases",
    "leader_priority",
    "sick_leaders",
    "disk_space",
)
