"""Cases of the gRPC proxy and the TCP gateway. Both kinds stand before a Go member, which is not measured."""

from __future__ import annotations

from bench.servers import GO, Server
from bench.survey.cases import BATCH, GET, GET_MEGABYTE, LIST, Cases, calls, prefix, put
from bench.survey.json_api import requests
from bench.survey.leases import lock, turns
from bench.survey.scenes import TEN_THOUSAND, store_some
from bench.survey.side import Side
from bench.survey.watches import create_and_cancel, history, live
from pyetcd.proto.rpc_pb2 import RangeRequest


class Proxy(Server):
    """`etcd` with these words as its command, before a side's cluster."""

    def __init__(self, side: Side, *words: str) -> None:
        super().__init__(side.kind, side.programs)
        self._words = [str(side.program("etcd")), *words, f"--endpoints={side.cluster.endpoint}"]
        self._is_grpc = "grpc-proxy" in words

    def _command(self) -> list[str]:
        own = [f"--advertise-client-url={self.endpoint}", f"--data-dir={self._directory}"]
        return [*self._words, f"--listen-addr={self.endpoint}", *(own if self._is_grpc else ())]


def _behind(side: Side, *words: str) -> None:
    side.serve(kind=GO)
    store_some(side)
    side.measured = proxy = Proxy(side, *words)
    side.stack.callback(proxy.discard, at_once=True)
    proxy.start()
    side.connect(proxy.endpoint)
    side.rpc.ask(GET)


def grpc_proxy(side: Side) -> None:
    _behind(side, "grpc-proxy", "start")


def namespace(side: Side) -> None:
    _behind(side, "grpc-proxy", "start", "--namespace=/")


def gateway(side: Side) -> None:
    _behind(side, "gateway", "start")


CASES: Cases = {
    grpc_proxy: {
        "proxy-get": calls(GET, 400),
        "proxy-get-64-clients": calls(GET, 3000, 64),
        "proxy-get-cached": calls(RangeRequest(key=GET.key, serializable=True), 3000, 64),
        "proxy-put-64-clients": calls(put(b"/p"), 2000, 64),
        "proxy-txn-100-puts": calls(BATCH, 50),
        "proxy-list-1000": calls(LIST, 50),
        "proxy-watch-100-watchers": live(100, 100),
        "proxy-watch-history-10000": history(b"/ten/", TEN_THOUSAND),
        "proxy-watch-create-cancel": create_and_cancel(200),
        "proxy-lock": turns(lock, 100),
    },
    namespace: {
        "proxy-namespace-list-1000": calls(RangeRequest(**prefix(b"k/")), 50),
        "proxy-namespace-txn-100-puts": calls(BATCH, 50),
        "proxy-namespace-watch-history": history(b"ten/", TEN_THOUSAND),
    },
    gateway: {
        "gateway-get": calls(GET, 500),
        "gateway-get-64-clients": calls(GET, 5000, 64),
        "gateway-get-1mb": calls(GET_MEGABYTE, 100),
        "gateway-new-connection": requests("/version", None, 200, anew=True),
    },
}
