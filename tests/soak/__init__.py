"""Checks that members give back memory, descriptors and disk space. `make soak` runs `__main__.py`."""
