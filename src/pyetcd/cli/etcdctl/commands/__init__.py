"""The commands that Go's etcdctl has too."""
