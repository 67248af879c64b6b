"""What must hold in a run. A check raises `Violation`.

* `raft_rules`, `request_rules`, `pin_rules` and `space_rules` watch each step. `durable_log` tells them
  what is on a disk.
* `availability`, `autopilot_rules`, `shadow_rules`, `replica_rules` and `journal` watch the cluster and its
  logs.
* `final` and `archive_history` judge a run after its last fault.
"""
