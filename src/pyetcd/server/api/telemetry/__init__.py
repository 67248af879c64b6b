"""Observes calls: metrics, log lines, the audit log, traces and profiles.

Start at `call_observers`, which lists the parts that see each finished call.
"""
