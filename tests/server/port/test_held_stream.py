"""A stream whose token is not known yet keeps its messages, within bounds."""

import pytest

from pyetcd.proto.errors import EtcdError
from pyetcd.server.port.held_stream import TOO_MANY, HeldStream


@pytest.mark.parametrize(("size", "kept"), [(36, 4096), (100_000, 100)])
def test_it_keeps_thousands_of_small_messages_or_a_hundred_of_any_size(size, kept):
    stream = HeldStream()
    for _ in range(kept):
        stream.on_message(bytes(size))
    with pytest.raises(EtcdError, match=TOO_MANY):
        stream.on_message(bytes(size))
    assert len(stream.messages) == kept
