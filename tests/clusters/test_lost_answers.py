"""A request that reached another member is not sent again when its response is lost."""

from __future__ import annotations

import threading
from collections import Counter
from pathlib import Path

import pytest

from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.raft import Message, MessageType
from tests.clusters.cluster import until
from tests.clusters.conftest import TEST_SECONDS
from tests.clusters.posted import Fate, PostedCluster
from tests.clusters.programs import OURS

KEYS = [b"key %d" % number for number in range(20)]


@pytest.mark.timeout(TEST_SECONDS)
def test_a_forwarded_write_whose_answer_is_lost_takes_effect_once(tmp_path: Path) -> None:
    forwarded: Counter[bytes] = Counter()
    lock = threading.Lock()

    def loses_first_answers(message: Message) -> Fate:
        if message.type is not MessageType.MsgProp:
            return Fate.ARRIVES
        requests = [InternalRaftRequest.FromString(entry.data) for entry in message.entries]
        keys = [request.put.key for request in requests if request.put.key in KEYS]
        with lock:
            forwarded.update(keys)
            return Fate.LOSES_ANSWER if any(forwarded[key] == 1 for key in keys) else Fate.ARRIVES

    with PostedCluster(tmp_path, [OURS] * 3) as cluster:
        cluster.fate = loses_first_answers
        leader, follower = cluster.leader(), cluster.follower()
        for key in KEYS:
            follower.client.put(key, b"value")
        follower.client.put(b"after all", b"")
        until(lambda: follower.client.get(b"after all", serializable=True) is not None, "the last put")
        assert forwarded == dict.fromkeys(KEYS, 1)
        assert {key: leader.client.range(key).kvs[0].version for key in KEYS} == dict.fromkeys(KEYS, 1)
