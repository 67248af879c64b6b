"""Users for the tests in which `ann` keeps her right, and the changes that must not end her streams."""

from __future__ import annotations

import pyetcd


def enable(root: pyetcd.Client) -> None:
    """Turn authentication on. `ann` may use all keys, and each password is its user's name."""
    root.auth.add_role("staff")
    root.auth.grant_permission("staff", "readwrite", "", prefix=True)
    for name, role in (("root", "root"), ("ann", "staff")):
        root.auth.add_user(name, name)
        root.auth.grant_role(name, role)
    root.auth.enable()


def change_others(root: pyetcd.Client) -> None:
    """Make each kind of change, some of them to the role of `ann`."""
    auth = root.auth
    auth.add_user("bob", "bob")
    auth.add_role("guests")
    for name in ("bob", "ann"):
        auth.grant_role(name, "guests")
    for role in ("guests", "staff"):
        auth.grant_permission(role, "read", "other")
        auth.revoke_permission(role, "other")
    auth.change_password("bob", "new")
    auth.revoke_role("ann", "guests")
    auth.delete_role("guests")
    auth.delete_user("bob")


def watch_streams(metrics: str) -> int:
    """Return how many watch streams a member has seen, from the text of its metrics."""
    rows = (row for row in metrics.splitlines() if row.startswith("grpc_server_started_total{"))
    return sum(int(float(row.split()[-1])) for row in rows if 'grpc_service="etcdserverpb.Watch"' in row)
