"""Pure functions from `Observed` to findings. docs/operations/doctor.md lists their limits.

Start at `members` for an example. `pyetcd.doctor.judging` lists all checks.
"""
