"""Tests of a member in the test's own process. There are two harnesses:

* Take `whole_members` by default. It runs one member or a cluster, which elect a leader and replicate.
* Take `driven_members` if the test must dictate the log entry by entry.

Both open members with `whole_members.opened`, on the disks and the network of `member_seams`. `virtual_time`
runs a test on the simulator's loop. A test that needs the peer protocol, or whole processes that crash and
restart, is a named schedule in `tests/simulator`.
"""
