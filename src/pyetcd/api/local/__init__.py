"""Calls from inside the process: those of the JSON gateway and of the lock services.

Start at `calls`, which routes them. `client` is what the lock services use.
"""
