"""The continuous archive: members store what they apply, and tools rebuild any moment from it.

Applying is a pure function, so a copy of the database (a *base*) and the entries after it (in *segments*)
determine every later state. One history of one cluster is a *timeline*. docs/operations/archive.md
specifies the format.

* Storage: `stores` and `s3` hold bytes, `objects` protects them, and `layout` gives them names and meaning.
* In a member: `backlog` keeps applied entries, `tips` finds the archive's end, `archiver` continues it,
  `bases` copies the database, and `status` reports.
* In the tools: `catalog` finds moments, `replay` rebuilds them, and `expiry` removes old objects.
"""
