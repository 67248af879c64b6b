"""Compares the interface with that of each release. `records.py` says how."""
