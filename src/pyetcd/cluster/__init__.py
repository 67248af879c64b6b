"""Cluster membership, version agreement, bootstrapping, URLs and the layout of the data directory.

Most modules are pure or write only to the backend's buckets, and callers pass in time and randomness. The
exceptions are `datadir`, which works on files, and `dns` and `dialing`, which use the network.
"""
