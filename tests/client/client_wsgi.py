"""A web application whose master has a lease, a lock and a watch before it forks its workers.

By default uWSGI forks without the GIL, and a worker hangs at its birth if a thread of the master had it. With
`CLIENT_MASTER_SLEEPS`, the master therefore has only the lease, whose threads sleep throughout the test.
"""

import json
import os
import sys
import time

import pyetcd

LONG = 600

client = pyetcd.connect(os.environ["CLIENT_ENDPOINT"], timeout=60, failover_timeout=LONG)
lease = client.lease(LONG)
client.put("master/service", "up", lease=lease)
lock, watch = client.lock("master/lock", ttl=LONG), None
if os.environ["CLIENT_MASTER_SLEEPS"]:
    client.put("master/lock/holder", "", lease=lease)
    while sum(frame.f_code.co_qualname == "_Inbox.get" for frame in sys._current_frames().values()) < 2:
        time.sleep(0.01)
else:
    lock.acquire()
    watch = client.watch("workers/", prefix=True)


def application(environ, start_response):
    """Report what the worker sees. The path `/idle` leaves the client alone until the worker exits."""
    seen = {"pid": os.getpid()}
    if environ["PATH_INFO"] != "/idle":
        key, events = f"workers/{os.getpid()}", watch or client.watch("workers/", prefix=True)
        client.put(key, "up", lease=client.lease(LONG))
        seen["watched"] = any(event.key_text == key for event in events)
        seen["holds"] = lock.held or not lease.lost or lock.try_acquire()
        lease.revoke()
    start_response("200 OK", [("Content-Type", "application/json")])
    return [json.dumps(seen).encode()]
