"""A member's metrics and log lines. Nothing here decides anything.

Start at `metrics`, which names the metrics. `instruments` binds them to the member's attributes.
"""
