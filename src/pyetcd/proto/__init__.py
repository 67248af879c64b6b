"""etcd's protobuf messages and its errors.

Start at `rpc.proto` for the API, and at `errors` for the error texts. `make proto` generates the `*_pb2`
modules. `strict` parses as Go does. `plain_put`, `splice` and `lite` avoid the protobuf library for speed.
"""
