"""`etcd --autopilot`: a member looks after its space, its data, its leadership and its certificates.

`decisions` says what to do, as pure functions of what was observed. The other modules observe and act:

* `pilot` assembles them, and outlasts the starts of its member. `logbook` records every action.
* `space` compacts, defragments and disarms. `gate` refuses the writes that would fill the database.
* `rejoining` is the side of a member that needs healing, and `replacing` the leader's. They speak by `pleas`.
* `alarms` clears those that have lost their reason. `leadership` moves the leader away from a slow disk.

The autopilot proposes only entries that an operator could, so Go members apply them too.
"""
