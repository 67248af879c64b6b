"""What goes wrong in a random run.

* `injection` draws and injects the faults of machines, disks and the network.
* `membership`, `troubled_founding` and `wrong_flags` are an operator's changes and mistakes.
* `stray_messages` come from a member with a bug, and `damage` changes a member's data.
* `disaster` loses the quorum and rebuilds the cluster. `lost_majority` and `unsound_quorum` are disasters
  with the autopilot.
"""
