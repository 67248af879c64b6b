"""`Shards` holds millions of keys, so the cycle collector must not walk them."""

import gc

from pyetcd.base.containers.shards import Shards


def test_the_collector_sees_no_part_however_it_grows_or_is_emptied():
    shards = Shards()
    for _ in range(2):
        for number in range(10_000):
            shards[b"%d" % number] = bytearray(8)
        assert not any(map(gc.is_tracked, shards.parts))
        list(shards.drop())
