"""Programs that fork or race under gevent: `client_gevent_programs.py NAME ARGUMENT`."""

import os
import select
import sys
from contextlib import closing
from pathlib import Path

import gevent.monkey

from pyetcd._native import Channel
from pyetcd.client import green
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
        print("answered" if reply and reply.message else "not answered")


def import_in_several_threads(folder):
    """gevent loads some modules only at their first use. This one takes long enough for others to come."""
    pause = f"import gevent.monkey; gevent.monkey.get_original('time', 'sleep')({TURN_SECONDS})"
    Path(folder, "slow.py").write_text(f"{pause}\nSTATE = 'complete'\n")
    gevent.__path__.append(folder)

    def use(delay_seconds):
        gevent.sleep(delay_seconds)
        return green.gevent("slow").STATE

    pool, later = gevent.get_hub().threadpool, TURN_SECONDS / 3
    uses = [pool.spawn(use, 0), pool.spawn(use, later), gevent.spawn(use, later), gevent.spawn(use, later)]
    print(*{each.get() for each in uses})


if __name__ == "__main__":
    gevent.monkey.patch_all()
    globals()[sys.argv[1]](sys.argv[2])
