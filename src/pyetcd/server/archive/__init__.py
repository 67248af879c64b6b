"""The continuous archive: members store what they apply, and tools rebuild any moment from it.

Applying is a pure function, so a copy of the database (a *base*) and the entries after it (in *segments*)
determine every later state. One history of one cluster is a *timeline*. docs/operations/archive.md
specifies the format.

* Storage: `stores` and `buckets` hold bytes, `objects` protects them, and `layout` gives them names and
  meaning. `clouds` finds a bucket's credentials, and `patience` waits for its trouble to pass.
* In a member: `backlog` keeps applied entries, `tips` finds the archive's end, `archiver` continues it,
  `logins` leaves tokens out, `bases` copies the database, `inspection` reads it back, `twins` notices a
  second timeline, and `status` reports.
* In the tools: `catalog` finds moments, `fetching` reads ahead, `replay` rebuilds. `history` lists changes
  with the help of `skimming`, `writes` names their authors, and `by_user` follows one of them.
* In both: `lineage` tells clusters apart, and `expiry` removes old objects.

Start at `archiver` for writing, and at `replay` for restoring.
"""
