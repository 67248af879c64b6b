"""Keeps a cluster in order: members, leader, versions, compaction, defragmentation, corruption checks."""
