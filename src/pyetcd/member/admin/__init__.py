"""Keeps a cluster in order: members, leader, versions, compaction, defragmentation, corruption checks.

Start at `reconfigure` for membership changes, and at `upkeep` for work on the whole database.
"""
