"""The replicated state: keys (`mvcc`), leases, users and the member list. `storage` has its files."""
