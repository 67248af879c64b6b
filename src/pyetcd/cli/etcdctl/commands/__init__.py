"""The commands that Go's etcdctl has too.

Start at `kv` for an example. `pyetcd.cli.etcdctl.tree` declares the commands and their flags.
"""
