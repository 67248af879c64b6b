"""A member's metrics and log lines. Nothing here decides anything.

Start at `metrics`, which names the metrics. `pyetcd.member.instruments` binds them to attributes.
`pyetcd.server.api.telemetry` observes the calls of clients, from their arrival to their answer.
"""
