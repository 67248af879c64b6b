"""An operator who wants no limit gives a flag the largest number that it takes."""

from contextlib import closing

import pytest

from tests.interop.servers import Etcd


@pytest.mark.parametrize("size", [2**63 - 1, 2**64 - 1])
@pytest.mark.parametrize("flag", ["max_request_bytes", "memory_budget_bytes"])
def test_the_largest_size_does_not_stop_the_start(tmp_path, flag, size):
    with closing(Etcd(tmp_path, **{flag: size})) as server:
        assert server.put(b"key", bytes(1_000_000)) == 2
