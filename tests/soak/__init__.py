"""Checks that members last, and give back what they have used. `make soak` runs `__main__.py`."""
