"""Addresses and connections: URLs, their look-up in DNS, listening, and dialling a cluster."""
