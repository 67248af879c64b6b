"""Simulates whole clusters of the production member code in one process, in virtual time, from one seed.

* `world` is what a member runs on: clock, loop, disk, threads and network. The member itself is real.
* `loads` are the clients, `faults` is what goes wrong, and `checks` say what must hold nevertheless.
* `runs` draws all of these from a seed, and `schedules` scripts them by hand.
* `defects` are faults of the code, which `proof` expects the schedules to find.
* `rare_states` lists what the runs have to reach for the checks to mean anything.
* `coverage_report` lists the branches that no run takes, except those in `unreachable`.

`scripts/compile.py` lists the modules that run compiled.
"""
