"""Cluster membership, version agreement, bootstrapping and the layout of the data directory.

Most modules are pure or write only to the backend's buckets, and callers pass in time and randomness. Four
work on files: `datadir`, `side_files`, `identity` and `claim`.

Start at `membership`. `standing.table` says whether a member may start, vote and be healed.
"""
