"""Calls from inside the process: those of the JSON gateway and of the lock services."""
