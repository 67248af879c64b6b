"""What only a kernel with cgroup v2 and many CPUs can show. `make test-vm` boots one, and runs this."""
