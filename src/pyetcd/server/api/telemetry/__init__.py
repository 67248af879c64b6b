"""Observes calls: metrics, log lines, the audit log and traces.

Start at `call_observers`, which lists the parts that see each finished call.
`pyetcd.member.telemetry` observes the steps inside the member.
"""
