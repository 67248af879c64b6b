"""The JSON gateway: serves etcd's v3 API as HTTP and JSON, on the client port under `/v3/`.

A request's JSON is converted to protobuf bytes (`decode`) and passed to the handler that serves gRPC
(`server.port.local_calls`). The response is converted back to JSON (`encode`). No RPC is implemented twice: a
new one only needs its JSON paths in `server/api/routes.py`.

Paths, texts and formats follow etcd 3.7.5, which uses grpc-gateway 2.29 and Go's protojson. protobuf's own
`json_format` is unsuitable: its error texts differ, it refuses input that Go accepts (other number forms,
unknown enum names) and the reverse, and one large message would block the loop. Here both conversions are
generators that yield between slices.

| module | purpose |
| --- | --- |
| `paths` | maps paths to RPCs |
| `conditions` | finds the mistakes in a transaction that would lose one of its conditions |
| `fields` | describes messages as tables, built from the descriptors |
| `json_values` | finds the end of a JSON value, with the errors of Go's encoding/json |
| `json_tokens` | splits a value into tokens, as protojson does |
| `decode`, `encode` | convert JSON to message bytes and back |
| `metadata` | turns HTTP headers into metadata and a deadline |
| `status` | turns errors into JSON and an HTTP status |
| `exchanges`, `unary`, `streams` | tie one request to its call |
| `gateway` | routes a request to one of these |
| `handshake`, `websocket` | serve streams over a websocket |

Start at `gateway`.
"""
