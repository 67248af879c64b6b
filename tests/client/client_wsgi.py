"""A web application whose master holds a lease, a lock and a watch before it forks its workers."""

import json
import os

import pyetcd

LONG = 600

client = pyetcd.connect(os.environ["CLIENT_ENDPOINT"], timeout=60)
lease = client.lease(LONG)
client.put("master/service", "up", lease=lease)
lock = client.lock("master/lock", ttl=LONG)
lock.acquire()
watch = client.watch("workers/", prefix=True)


def application(environ, start_response):
    """Report what the worker sees. The path `/idle` leaves the client alone until the worker exits."""
    seen = {"pid": os.getpid()}
    if environ["PATH_INFO"] != "/idle":
        key = f"workers/{os.getpid()}"
        client.put(key, "up", lease=client.lease(LONG))
        seen["watched"] = any(event.key_text == key for event in watch)
        seen["holds"] = lock.held or not lease.lost or lock.try_acquire()
        lease.revoke()
    start_response("200 OK", [("Content-Type", "application/json")])
    return [json.dumps(seen).encode()]
