"""The key-value store: keys at every revision, transactions, watches, compaction and hashes.

Start at `store`. `index` maps keys to revisions in memory, and the records lie in
`pyetcd.store.storage.backend`. `ranges` reads, `txn` and `writer` write, `compaction` removes history, and
`watch` delivers changes.
"""
