"""The HTTP paths beside gRPC and the JSON gateway: health, metrics and debugging."""
