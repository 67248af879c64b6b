"""What must hold in a run. A check raises `Violation`.

* `raft_rules`, `request_rules`, `renewal_rules`, `pin_rules` and `space_rules` watch each step. `log_model`
  and `durable_log` tell them what is on a disk, `voters` who counts, and `witness` what a member was asked
  and has done. `sightings` only notes rare states.
* `availability`, `autopilot_rules`, `shadow_rules`, `replica_rules` and `journal` watch the cluster and its
  logs.
* `harm` watches the alarms and the memory while a member returns, and demands that it serves again.
* `final` and `archive_history` judge a run after its last fault.

A check may look into a member for what it claims, but takes the truth from elsewhere: from the simulated
disks and networks, the clients, or a model.
"""
