"""Shares the loop's time and the memory budget among clients and background work. Start at `jobs`."""
