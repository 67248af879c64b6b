"""`etcd --autopilot`: a member looks after its space, its data, its leadership and its certificates.

Start at `decisions`, whose pure functions say what to do. The other modules observe and act:

* `pilot` assembles them, and survives restarts of its member. `logbook` records every action.
* `space` compacts, defragments and disarms. `gate` refuses the writes that would fill the database.
* `rejoining` runs on a member that needs healing, and `replacing` on the leader. `id_requests` joins them.
* `alarms` clears alarms whose cause is gone. `slow_disk` moves the leader away from a slow disk.

The autopilot proposes only entries that an operator could, so Go members apply them too.
"""
