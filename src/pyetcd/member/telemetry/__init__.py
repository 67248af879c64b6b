"""A member's metrics and log lines. Nothing here decides anything.

Start at `metrics`, which names the metrics. `pyetcd.member.instruments` binds them to attributes.
"""
