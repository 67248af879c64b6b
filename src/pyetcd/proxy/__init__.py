"""etcd's two proxies: the TCP gateway (`tcp`) and the gRPC proxy (`server`)."""
