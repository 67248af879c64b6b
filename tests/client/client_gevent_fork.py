"""Forks while a greenlet starts background work: `client_gevent_fork.py SWITCHES_BEFORE_THE_FORK`."""

import os
import sys

import gevent.monkey

from pyetcd.client.blocking import runtime


def work():
    print("begun in the", "parent" if os.getpid() == parent else "child", flush=True)
    gevent.sleep(0.01)


gevent.monkey.patch_all()
parent = os.getpid()
gevent.spawn(runtime.spawn, work, "work")
for _ in range(int(sys.argv[1])):
    gevent.sleep(0)
child = os.fork()
gevent.wait(timeout=0.2)
if child:
    assert os.waitpid(child, 0)[1] == 0
