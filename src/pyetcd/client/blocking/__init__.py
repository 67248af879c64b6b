"""The blocking client. `scripts/unasync.py` generates every module but `runtime` from `aio`."""
