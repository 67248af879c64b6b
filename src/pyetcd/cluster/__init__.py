"""Cluster membership, version agreement, bootstrapping and the layout of the data directory.

Most modules are pure or write only to the backend's buckets, and callers pass in time and randomness. The
exception is `datadir`, which works on files.

Start at `membership`.
"""
