"""Delivers the store's changes to watchers. Start at `hub`."""
