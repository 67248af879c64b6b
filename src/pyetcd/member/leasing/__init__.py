"""Connects the lessor to the log and to the leader."""
