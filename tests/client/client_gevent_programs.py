"""Programs that fork under gevent: `client_gevent_programs.py NAME ARGUMENT`."""

import os
import select
import sys
from contextlib import closing

import gevent.monkey

from pyetcd._native import Channel
from pyetcd.client.blocking import runtime

STATUS = "/etcdserverpb.Maintenance/Status"
PATIENCE = 20
TURN_SECONDS = 0.3  # in which the greenlets of a process get to run


def fork_while_work_starts(switches):
    def work():
        print("begun in the", "parent" if os.getpid() == parent else "child", flush=True)
        gevent.sleep(0.01)

    parent = os.getpid()
    gevent.spawn(runtime.spawn, work, "work")
    for _ in range(int(switches)):
        gevent.sleep(0)
    child = os.fork()
    gevent.wait(timeout=TURN_SECONDS)
    if child:
        assert os.waitpid(child, 0)[1] == 0


def fork_while_a_reply_is_unread(endpoint):
    with closing(runtime.Call(Channel(endpoint), STATUS, b"", (), None)) as call:
        assert select.select([call._poller._wake], [], [], PATIENCE)[0]
        waiter = gevent.spawn(call.wait, PATIENCE)
        child = os.fork()
        if not child:
            gevent.sleep(TURN_SECONDS)
            os._exit(0)
        gevent.monkey.get_original("os", "waitpid")(child, 0)  # so that the child's waiter runs first
        reply = waiter.get()
        print("answered" if reply and reply[1] else "not answered")


if __name__ == "__main__":
    gevent.monkey.patch_all()
    globals()[sys.argv[1]](sys.argv[2])
