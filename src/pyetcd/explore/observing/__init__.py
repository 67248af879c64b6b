"""Samples a running cluster for the doctor, `top` and the page. Start at `observer` and `facts`."""
