"""Identifies the caller of a read or a write, admits the request, and tracks it until it is answered.

Start at `writes` and `reads`. ARCHITECTURE.md follows one of each through the member.
"""
