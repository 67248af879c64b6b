"""The programs `etcd`, `etcdctl` and `etcdutl`, each in the subpackage of that name.

Start at `executables`, which has their entry points. `command` and `flag` parse command lines as cobra does,
and `program` runs the chosen command.
"""
