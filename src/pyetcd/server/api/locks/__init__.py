"""The Lock and Election services, and the queue that they share.

Start at `lock_queue`. `lock_keys` decides when the key of a cancelled call may be deleted.
"""
