"""Observes calls: metrics, log lines, the audit log, traces and profiles."""
