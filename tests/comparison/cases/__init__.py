"""The faults of Go etcd that docs/etcd-faults.md lists, each as a case that either server can play.

`catalog.py` names the cases, and `verdict.py` judges their outcomes. Unlike a test, a case may wait for a
fixed time, to see that something stays true.
"""
