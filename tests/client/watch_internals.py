"""The one place where the tests of shared streams reach into the client.

Each change here sets up a state that a real server brings about only by chance, or after a long time.
"""

from pyetcd.client import codec


def subscription_of(watch):
    return getattr(watch, "_target", watch)._subscription


def stream_of(watch):
    return subscription_of(watch).stream


def subscriptions_on(stream):
    """Return the subscriptions whose creation the server has confirmed."""
    return [*stream._created.values()]


def endpoint_of(client):
    return client._connection.balancer.current


def held_bytes(watches):
    return sum(response.size for each in watches for response in [*subscription_of(each).buffer._responses])


def latest_progress(watch):
    """Return the last progress notice that has reached the watch's buffer, or None."""
    return subscription_of(watch).buffer._progress


def set_progress_safe(stream, is_safe):
    """Act as if the server's version had shown whether it reports progress in order."""
    _replace(stream, "_progress_is_safe", is_safe)


def await_progress_for_ever(stream):
    """Act as if the answer to a request for progress were still on its way."""
    _replace(stream, "_unanswered_progress", stream._unanswered_progress + 1)


def flood(stream):
    """Queue more harmless requests than a rate limit admits at any speed."""
    stream._unsent.extend([codec.watch_cancellation(1 << 30)] * 1000)


def expire_token(client):
    _replace(client._connection, "_token", "expired.1")


def _replace(owner, name, value):
    assert hasattr(owner, name), f"{name} was renamed, so setting it would have no effect"
    setattr(owner, name, value)
