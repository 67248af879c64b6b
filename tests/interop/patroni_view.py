"""Prints each leader that Patroni's client sees in its cache, which a watch feeds. Its threads never end, so
it is a program. It takes a member's address, and logs in as `ann`."""

from __future__ import annotations

import sys
import time

from patroni.dcs.etcd3 import Etcd3
from patroni.postgresql.mpp import get_mpp


def main() -> None:
    settings = {"scope": "demo", "name": "one", "ttl": 600, "retry_timeout": 60, "loop_wait": 1}
    patroni = Etcd3(settings | {"hosts": [sys.argv[1]], "username": "ann", "password": "ann"}, get_mpp({}))
    told = None
    while True:
        leader = patroni.get_cluster().leader
        if leader is not None and leader.name != told:
            told = leader.name
            print(told, flush=True)
        time.sleep(0.05)


if __name__ == "__main__":
    main()
