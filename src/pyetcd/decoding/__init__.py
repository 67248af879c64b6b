"""Turns stored values into text for people. `etcdctl` and `explore` share it, and it does no I/O."""
