"""`bbolt`: inspects and repairs database files, like the bbolt tool that etcdutl 3.8 includes.

* `commands` defines the commands, `opened` opens files, and `texts` formats keys and values.
* `content` (check, buckets, keys, get, info, inspect, stats) and `compact` walk the tree from the newer meta
  page.
* `pages` (page, page-item, dump) and `surgery` address pages by number and validate little. They work on
  damaged files, and on files that a member has open.
* `bench` measures our engine with bbolt's patterns.

No command writes to the file that it reads.

Start at `commands`.
"""
