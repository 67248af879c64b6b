// Pins the suite. `go mod tidy` would drop the pins: tests/README.md says how to update them.
module pyetcd.dev/suites/etcd

go 1.27.0

godebug default=go1.26 // as in etcd's releases

require go.etcd.io/etcd/tests/v3 v3.7.5
