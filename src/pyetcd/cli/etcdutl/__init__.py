"""The `etcdutl` executable: works on etcd's files offline, with the flags and output of etcd's tool.

| command | what it does | writes |
| --- | --- | --- |
| `snapshot status` | prints the hash, revision and key count of a database file | nothing |
| `snapshot restore` | creates a new member's data directory from a database file | a new directory |
| `hashkv` | prints the HashKV of a database file | nothing (etcd's own opens the file for writing) |
| `defrag` | removes free pages from a stopped member's database | a copy, then renames it |
| `check` | checks a stopped member's directory and gives advice | nothing |
| `bbolt` | shows pages, buckets and keys of a database file, and makes repaired copies | new files |
| `migrate` | changes the storage version of a stopped member's database | the database |

The commands use the server's own code in `pyetcd.store`. Log lines go to stderr in zap's console form,
as etcdutl's do; `hashkv` writes none.

Start at `tree`, which lists the commands.
"""

from pyetcd.cli.etcdutl.main import main

__all__ = ["main"]
