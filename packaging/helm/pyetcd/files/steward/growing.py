"""Adds this pod's member as root, where the autopilot may not: with users, but without peer certificates.

A learner that never starts would keep other members from being healed. So each steward adds only its own
member, and only while that runs and waits without data. The autopilot then joins, and promotes it.
"""

import members
import root
import rules
from kubernetes import POD
from log import logging_failure, say


def step(initial_cluster: str) -> None:
    with logging_failure("add this pod's member yet"):
        if members.OWN_URL.startswith("https:") or not root.PASSWORD.exists() or not members.is_waiting():
            return
        peers = dict(each.split("=", 1) for each in initial_cluster.split(","))
        lists = members.lists(peers)
        if rules.may_be_added(POD, lists):
            with root.connect(lists) as client:
                client.cluster.add(members.OWN_URL, learner=True)
            say(f"added the member {POD} as a learner, because the cluster did not list it", "info")
