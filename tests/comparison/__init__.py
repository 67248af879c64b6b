"""Causes each fault in a cluster of Go etcd and in one of ours, and compares what bystanders see.

`scene.py` runs one of `faults.py` in one cluster. The bystanders are `checks.py`, `unknown_client.py` and
`go_clients.py`. `verdict.py` compares their views, and `differences.py` lists what may differ.
"""
