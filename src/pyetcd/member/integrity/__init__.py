"""Finds the members whose data differs. `peer_hashes` collects; `self_check` and `corruption` act."""
