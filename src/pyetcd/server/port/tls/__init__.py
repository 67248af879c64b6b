"""Loads, reloads and generates the certificates of a member's ports. Start at `certificates`."""
