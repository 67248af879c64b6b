"""Pure functions from `Observed` to findings. docs/operations/doctor.md lists their limits."""
