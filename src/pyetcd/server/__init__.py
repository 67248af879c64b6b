"""Assembles a member with its ports, and runs it for the `etcd` executable, `embed` and `testing`."""
