"""What a simulated member runs on, and how the production code is put there.

* `clock`, `loop`, `threads`, `disk`, `pages`, `network`, `wire` and `archive_store` replace the real ones.
* `surroundings` bundles them for one process. `patches` makes `server.run` use them, and `limits` shrinks
  the member's internal limits.
* A `machine` runs one member, and a `cluster` has several. `client` calls them.
"""
