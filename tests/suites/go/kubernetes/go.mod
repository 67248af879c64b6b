// Pins the suite. `go mod tidy` would drop the pins: tests/README.md says how to update them.
module pyetcd.dev/suites/kubernetes

go 1.27.5

require k8s.io/apiserver v0.38.0
