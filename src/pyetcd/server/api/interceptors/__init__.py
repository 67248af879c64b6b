"""What a call must pass before its service sees it: permissions, rate limits and leadership.

Start at `permissions`. `pyetcd.server.api.server` puts the interceptors in order.
"""
