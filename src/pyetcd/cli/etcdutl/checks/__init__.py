"""The checks behind `etcdutl check`, one module for each part of the data directory.

| module | checks |
| --- | --- |
| `pages` | the database as pages: meta pages, tree, checksums, freelist |
| `history` | the `key` bucket: revisions, versions, compaction, leases |
| `buckets` | the other buckets: whether their contents can be read and fit each other |
| `log` | all segments of the log, `.snap` files |
| `together` | whether database and log belong together |
| `members` | whether the database's members are those of the log |

No check writes. Each problem becomes a `Finding` in the report (`findings`). A check raises only if it cannot
read its part at all.

Start at `pyetcd.cli.etcdutl.check`, which runs them.
"""
