"""What a member's client port shares with the gRPC proxy: dispatch, TLS, metrics and profiles."""
