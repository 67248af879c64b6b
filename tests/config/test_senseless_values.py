"""A value that cannot be meant is refused with the setting's name, although etcd starts with it."""

import pytest

from pyetcd.config.assemble import from_settings
from pyetcd.config.checks import ConfigError, check_start, validate
from pyetcd.config.flags import parse_arguments
from pyetcd.config.rotation_config import rotation_of


def check(arguments: str) -> None:
    config = from_settings(parse_arguments(arguments.split()))
    validate(config)
    check_start(config)


@pytest.mark.parametrize(
    "arguments",
    [
        "--auto-compaction-retention=-1h",
        "--auto-compaction-retention=5ms",
        "--auto-compaction-retention=1h --auto-compaction-mode=revision",
        "--backend-batch-interval=-1s",
        "--backend-batch-limit=-1",
        "--compaction-batch-limit=-1",
        "--compaction-sleep-interval=-1ms",
        "--corrupt-check-time=-1h",
        "--discovery-dial-timeout=-1s",
        "--discovery-request-timeout=-1s",
        "--downgrade-check-time=-1s",
        "--max-learners=-1",
        "--max-request-bytes=0",
        "--max-txn-ops=0",
        "--metrics=extended",
        "--warning-apply-duration=-1s",
        "--warning-unary-request-duration=-1s",
        "--watch-progress-notify-interval=-1s",
    ],
)
def test_a_senseless_value_is_refused(arguments: str) -> None:
    with pytest.raises(ConfigError, match=f"^{arguments.partition('=')[0]} "):
        check(arguments)


@pytest.mark.parametrize(
    "arguments",
    [
        "--auto-compaction-retention=1s",
        "--auto-compaction-retention=0s --auto-compaction-mode=revision",
        "--quota-backend-bytes=-1 --grpc-keepalive-interval=-1s --raft-read-timeout=-1s",
        "--corrupt-check-time=0s --max-learners=0 --compaction-batch-limit=0 --max-concurrent-streams=0",
    ],
)
def test_a_value_that_has_a_meaning_is_taken(arguments: str) -> None:
    check(arguments)


@pytest.mark.parametrize("key", ["maxsize", "maxage", "maxbackups"])
def test_a_negative_bound_of_the_rotation_is_refused(key: str) -> None:
    with pytest.raises(ConfigError, match=f"{key} must not be negative"):
        rotation_of(f'{{"{key}": -1}}')
