"""Addresses and connections: URLs, their look-up in DNS, listening, and dialling a cluster.

Start at `urls`. Servers use `listen`, and clients use `dialing`.
"""
