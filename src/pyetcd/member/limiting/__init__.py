"""The limits of prefixes and users, whether flags set them or keys (`proto.limits`). Start at `limits.py`.

A limit decides before a proposal, and never while applying. So members cannot differ by it, and each judges
only its own clients. What a follower forwards has passed that follower's limits, or none if it runs Go etcd.
"""
