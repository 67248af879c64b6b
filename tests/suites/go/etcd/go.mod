// Pins the suite. `go mod tidy` would drop the pins: tests/README.md says how to update them.
module pyetcd.dev/suites/etcd

go 1.26.0

require go.etcd.io/etcd/tests/v3 v3.7.5
