"""A small engine for bbolt's file format (version 2). It and Go's bbolt can open each other's files.

A database is a file of equal-sized pages. Pages 0 and 1 are **meta pages**, written alternately. The valid
one with the higher transaction ID points to the root. **Branch** and **leaf** pages form a B+tree of buckets.
For each bucket, its leaves hold either the root page of the bucket's own B+tree or a small bucket's whole
content.

A commit never overwrites a page that the current meta page can reach. It writes new pages (copy on write) and
syncs them, then writes and syncs the other meta page. A crash therefore leaves the state before or after the
commit.

* `page` and `meta` encode and decode pages. `free_pages` tracks the pages that may be written.
* `tree` reads, and `rewrite` builds the pages of a changed tree.
* `walk` verifies every page at opening, and `checksums` keeps a sum of each. `absence` finds the pages that
  are not in memory.
* `database` opens, pins and commits. `pyetcd.store.storage.backend` adds a write buffer and a commit timer.

All changes happen on one thread. Other threads may only write and sync finished pages.

Start at `database`.
"""

from pyetcd.store.storage.bolt.database import Commit, Database, Pin
from pyetcd.store.storage.bolt.errors import DatabaseCorrupt, DatabaseError, DatabaseLocked, NotADatabase

__all__ = ["Commit", "Database", "DatabaseCorrupt", "DatabaseError", "DatabaseLocked", "NotADatabase", "Pin"]
