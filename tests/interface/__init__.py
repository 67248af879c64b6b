"""Holds the product to the interface that the manual shows."""
