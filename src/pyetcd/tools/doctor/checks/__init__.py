"""Pure functions from `Observed` to findings. docs/operations/doctor.md lists their limits.

Start at `members` for an example. `pyetcd.tools.doctor.judging` lists all checks.
"""
