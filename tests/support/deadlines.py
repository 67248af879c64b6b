"""How a call of a gRPC client ends when its deadline passes."""

from __future__ import annotations

import grpc


def codes_at_deadline(is_go: bool) -> set[grpc.StatusCode]:
    """Return the codes that the client may report.

    A Go server resets the stream at the deadline. If the reset arrives before the client's own timer fires,
    the client reports a cancellation. pyetcd sends a status, so the order does not matter.
    """
    if is_go:
        return {grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.CANCELLED}
    return {grpc.StatusCode.DEADLINE_EXCEEDED}
