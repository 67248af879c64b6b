"""Assembles a member with its ports, and runs it for the `etcd` executable, `embed` and `testing`.

Start at `run`, which has the sequence of a start and a shutdown.
"""
