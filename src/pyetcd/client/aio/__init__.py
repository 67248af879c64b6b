"""The asyncio client. After a change here, run `scripts/unasync.py` to regenerate the blocking client.

Start at `client`.
"""
