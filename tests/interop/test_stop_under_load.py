"""A member that is told to stop answers what its clients have sent: none of them sees a call break off."""

from __future__ import annotations

import signal
import threading
from pathlib import Path

import grpc

from pyetcd.proto.rpc_pb2 import PutRequest
from tests.interop.servers import Etcd

CLIENTS = 8


def test_no_call_breaks_off_when_a_member_stops(tmp_path: Path) -> None:
    etcd = Etcd(tmp_path)
    refused: list[str] = []
    done = [0] * CLIENTS

    def work(at: int) -> None:
        with grpc.insecure_channel(f"127.0.0.1:{etcd.port}") as channel:
            put = channel.unary_unary("/etcdserverpb.KV/Put")
            while True:
                try:
                    put(PutRequest(key=b"%d" % at, value=b"x").SerializeToString(), timeout=30)
                    done[at] += 1
                except grpc.RpcError as error:
                    refused.append(f"{error.code()} {error.details()}")
                    return

    clients = [threading.Thread(target=work, args=(at,)) for at in range(CLIENTS)]
    for client in clients:
        client.start()
    while min(done) < 20:
        clients[0].join(0.05)
        assert not refused
    etcd.process.send_signal(signal.SIGTERM)
    for client in clients:
        client.join(60)
    assert etcd.process.wait(30) in {0, -15}
    assert len(refused) == CLIENTS
    # Each client's last call found nobody to connect to.
    assert all("failed to connect" in why or "Connection refused" in why for why in refused), refused
    etcd.close()
