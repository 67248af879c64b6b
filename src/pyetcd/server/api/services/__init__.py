"""etcd's gRPC services. Lock and Election are in `pyetcd.server.api.locks`.

Start at `kv`, which shows how a service decodes a request, calls the member and encodes the answer.
"""
