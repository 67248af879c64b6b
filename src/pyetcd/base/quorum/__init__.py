"""Counts majorities for all packages but `raft`. `verdict` tells from the members' hashes who differs."""


def quorum_of(voters: int) -> int:
    """Return how many of so many voters are more than half."""
    return voters // 2 + 1
