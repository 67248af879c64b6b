"""Runs etcd's and Kubernetes' own tests on pyetcd: `make test-etcd` and `make test-kubernetes-storage`.

| module | what it holds |
| --- | --- |
| `catalog` | the suites and their packages; `go` pins their versions |
| `changes` | every change to their harnesses |
| `known` | every test that is skipped or fails, and why |
| `building`, `running` | how their programs are built, and how one test runs |
| `verdicts`, `report` | what a test's output means, and the final table |
| `proof` | planted defects that the suites must catch |
"""
