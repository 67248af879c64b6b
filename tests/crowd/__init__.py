"""Runs a crowd of random clients against Go etcd and pyetcd, and compares. See tests/README.md."""
