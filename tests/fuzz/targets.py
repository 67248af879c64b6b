"""The fuzz targets by name."""

from __future__ import annotations

from tests.fuzz import database_files, gateway_json, log_files, peer_frames, ports, protobuf_requests, texts

TARGETS = {
    "requests": protobuf_requests.requests,
    "gateway": gateway_json.gateway,
    "peers": peer_frames.peers,
    "log": log_files.log,
    "database": database_files.database,
    "tokens": texts.tokens,
    "kubernetes": texts.kubernetes_values,
    "connections": ports.connections,
    "handshakes": ports.handshakes,
}
