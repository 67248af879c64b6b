"""Connects the lessor to the log and to the leader.

Start at `leases`. `renewals` decides each renewal, and `leader_leases` forwards those of a follower.
"""
