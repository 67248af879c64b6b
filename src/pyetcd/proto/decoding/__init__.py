"""Turns stored values into text for people. `etcdctl` and `explore` share it, and it does no I/O.

Start at `kubernetes`, which decodes Kubernetes' objects, or at `differences`, which compares two values.
"""
