"""The paths of raft answer with the statuses that Go etcd really sends. A 403 or a 410 ends the sender."""

from __future__ import annotations

import http.client
from contextlib import closing
from pathlib import Path

import pytest

from pyetcd.raft import Message, MessageType, Snapshot, SnapshotMetadata
from pyetcd.raft.codec import encode_message
from tests.clusters.cluster import Cluster
from tests.clusters.programs import GO, OURS
from tests.support.ports import free_port

STRANGER = 0xABC


def statuses(cluster: Cluster) -> dict[str, int]:
    """Ask the only voter as a removed member, a listed one and a stranger would."""
    [voter] = cluster.members
    own = cluster.id_of(voter)
    removed = voter.client.member_add(f"http://127.0.0.1:{free_port()}", learner=True).member.ID
    voter.client.member_remove(removed)
    listed = voter.client.member_add(f"http://127.0.0.1:{free_port()}", learner=True).member.ID
    cluster_id = voter.client.members().header.cluster_id

    def ask(method: str, path: str, sender: int, to: int = own, body: bytes = b"", **changed: str) -> int:
        headers = {
            "X-Server-From": f"{sender:x}",
            "X-Server-Version": "3.7.5",
            "X-Min-Cluster-Version": "3.0.0",
            "X-Etcd-Cluster-ID": f"{cluster_id:x}",
            "X-Raft-To": f"{to:x}",
        } | {name.replace("_", "-"): value for name, value in changed.items()}
        with closing(http.client.HTTPConnection("127.0.0.1", voter.peer_port, timeout=30)) as connection:
            connection.request(method, path, body, headers)
            return connection.getresponse().status

    def message(sender: int, to: int = own, **changed: str) -> int:
        body = encode_message(Message(MessageType.MsgHeartbeatResp, to=to, from_=sender, term=1))
        return ask("POST", "/raft", sender, to, body, **changed)

    def snapshot(sender: int, to: int = own, **changed: str) -> int:
        sent = Message(MessageType.MsgSnap, to, sender, 1, snapshot=Snapshot(SnapshotMetadata(2, 1)))
        head = encode_message(sent)
        return ask("POST", "/raft/snapshot", sender, to, len(head).to_bytes(8) + head, **changed)

    def stream(sender: int, to: int = own, **changed: str) -> int:
        return ask("GET", f"/raft/stream/message/{sender:x}", sender, to, **changed)

    found = {
        "a message": message(listed),
        "a stream": stream(listed),
        "a stream of a stranger": stream(STRANGER),
        "a stream of no kind": ask("GET", f"/raft/stream/other/{listed:x}", listed),
        "a probe": ask("GET", "/raft/probing", listed),
    }
    for kind in message, snapshot, stream:
        found |= {
            f"{kind.__name__} of a removed member": kind(removed),
            f"{kind.__name__} to a former ID": kind(listed, STRANGER),
            f"{kind.__name__} of another cluster": kind(listed, X_Etcd_Cluster_ID="1"),
            f"{kind.__name__} of a far version": kind(listed, X_Min_Cluster_Version="4.0.0"),
        }
    for path in "/raft", "/raft/snapshot":
        found |= {
            f"GET {path}": ask("GET", path, listed),
            f"garbage to {path}": ask("POST", path, listed, body=(2).to_bytes(8) + b"\xff\xff"),
        }
    return found


def statuses_of(kind: str, directory: Path) -> dict[str, int]:
    with Cluster(directory, [kind], strict_reconfig_check=False) as cluster:
        return statuses(cluster)


def test_each_refusal_has_the_status_that_go_etcd_sends(tmp_path_factory: pytest.TempPathFactory) -> None:
    theirs, ours = (statuses_of(kind, tmp_path_factory.mktemp(kind)) for kind in (GO, OURS))
    assert ours == theirs
    assert [name for name, status in ours.items() if status in (403, 410)] == ["stream of a removed member"]
