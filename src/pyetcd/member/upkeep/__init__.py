"""Work on the whole database: compaction, defragmentation, hashes and copies. `chores` lists the loops."""
