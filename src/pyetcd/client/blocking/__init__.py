"""The blocking client. `scripts/unasync.py` generates every module but `runtime` from `aio`.

Start at `pyetcd.client.aio.client`, and make changes there.
"""
