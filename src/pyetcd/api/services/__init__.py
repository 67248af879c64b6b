"""etcd's gRPC services, but for Lock and Election."""
