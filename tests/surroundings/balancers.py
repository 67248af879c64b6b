"""Starts HAProxy or nginx in front of members. Both end TLS, and balance single HTTP/2 streams."""

import socket
import subprocess
from pathlib import Path

from tests.clusters.cluster import until

HAPROXY = """
global
    maxconn 200
defaults
    mode http
    timeout connect 1m
    timeout client 1h
    timeout server 1h
listen etcd
    bind :2379 ssl crt pair.pem alpn h2
    default-server ssl crt pair.pem ca-file ca.pem alpn h2
"""
NGINX = """
daemon off;
master_process off;
pid nginx.pid;
events {}
http {
    access_log off;
    upstream etcd { %s }
    server {
        listen 2379 ssl http2;
        ssl_certificate pair.pem;
        ssl_certificate_key pair.pem;
        client_max_body_size 0;
        location / {
            grpc_pass grpcs://etcd;
            grpc_ssl_certificate pair.pem;
            grpc_ssl_certificate_key pair.pem;
        }
    }
}
"""


def start_balancer(program, endpoints, cert_file, key_file):
    """Serve on port 2379 until the namespace ends. The working directory must hold ca.pem."""
    Path("pair.pem").write_bytes(cert_file.read_bytes() + key_file.read_bytes())
    config = Path("balancer.conf").absolute()
    if program == "haproxy":
        config.write_text(HAPROXY + "".join(f"    server {each} {each}\n" for each in endpoints))
        subprocess.Popen(["haproxy", "-db", "-f", config])
    else:
        config.write_text(NGINX % " ".join(f"server {each};" for each in endpoints))
        subprocess.Popen(["nginx", "-e", "stderr", "-p", config.parent, "-c", config])
    until(lambda: listens(2379), f"{program} listens")


def listens(port):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
