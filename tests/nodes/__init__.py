"""Real container runtimes for `make test-packages` and `make test-chart`, kept apart from the host."""
