"""The control connection of the fixtures, and the names that `pyetcd.testing` imports on first use."""

import socket
import threading

import pytest

from pyetcd import testing
from pyetcd.testing.channel import Channel


def test_messages_arrive_whole_and_in_order_until_the_other_end_closes() -> None:
    ours, theirs = (Channel(end.detach()) for end in socket.socketpair())
    messages = [(1, "small"), (2, b"x" * (3 << 20)), None]

    def send() -> None:
        for message in messages:
            theirs.send(message)
        theirs.close()

    assert not ours.poll(0.01)
    threading.Thread(target=send, daemon=True).start()
    assert [ours.recv() for _ in messages] == messages
    assert ours.poll(30)
    with pytest.raises(EOFError):
        ours.recv()
    ours.close()
    with pytest.raises(OSError, match="closed"):
        ours.poll(0)


def test_every_exported_name_is_found_and_no_other() -> None:
    assert all(hasattr(testing, name) and name in dir(testing) for name in testing.__all__)
    assert not hasattr(testing, "Sever")
