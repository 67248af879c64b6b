"""Uses one client from greenlets and the thread pool: `client_gevent_patches.py URL UNPATCHED MOMENT`."""

import sys

import gevent
import gevent.monkey

LONG = 600
PATIENCE = 60


def patch(unpatched):
    gevent.monkey.patch_all(**dict.fromkeys(filter(None, unpatched.split(",")), False))


def main(url, unpatched, moment):
    if moment == "first":
        patch(unpatched)
    import pyetcd

    client = pyetcd.connect(url, timeout=PATIENCE)
    if moment != "first":
        client.lock("early", ttl=LONG).acquire()
        patch(unpatched)
    shared, inside, pool = client.lock("shared", ttl=LONG), [], gevent.get_hub().threadpool

    def work():
        for _ in range(4):
            with client.semaphore("pool", 2, ttl=LONG), shared:
                inside.append(None)
                gevent.sleep(0.002)
                assert len(inside) == 1
                inside.pop()

    gevent.joinall([spawn(work) for spawn in (pool.spawn, gevent.spawn) * 3], raise_error=True)
    assert client.count("pool/") == client.count("shared/") == 0

    shared.acquire()  # greenlets of one thread each mean their own attempt
    assert gevent.spawn(lambda: (shared.held, shared.try_acquire(), shared.held)).get() == (
        True,
        False,
        False,
    )
    assert shared.held
    shared.release()

    # Its background work must go on while that thread is idle.
    acquisition = pool.apply(lambda: shared.acquire() and shared.acquisition)
    gevent.spawn(lambda: client.delete(acquisition.key))
    assert gevent.spawn(acquisition.wait_lost, PATIENCE).get()
    print("done")


if __name__ == "__main__":
    import logging

    logging.getLogger("pyetcd.client").setLevel(logging.ERROR)
    main(*sys.argv[1:])
