"""The HTTP paths beside gRPC and the JSON gateway: health, metrics and debugging.

Start at `paths`, which routes the requests.
"""
