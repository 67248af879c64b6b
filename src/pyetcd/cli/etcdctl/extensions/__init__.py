"""The commands and options that Go's etcdctl lacks."""
