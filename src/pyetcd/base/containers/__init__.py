"""Containers whose operations stay short even with millions of items.

A member has one event loop, and any long step on it delays heartbeats. Python's own containers are fast on
average, but have three long steps: an insertion can copy a whole dictionary, dropping a container frees all
its items at once, and the cycle collector visits every item of every list. Use these containers for anything
that may grow to millions of items.

Start at `key_list`, the sorted list of keys. Flow control uses `fair_queue`.
"""
