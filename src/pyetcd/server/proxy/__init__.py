"""etcd's two proxies. Start at `tcp` for the TCP gateway, and at `server` for the gRPC proxy."""
