"""A retention of 0 does not keep the autopilot from compacting."""

import pytest

from pyetcd.config.server_config import ServerConfig


@pytest.mark.parametrize(("retention", "chooses"), [("0", False), ("0s", False), ("", False), ("10m", True)])
def test_a_retention_of_0_leaves_the_compaction_to_the_autopilot(retention: str, chooses: bool) -> None:
    explicit = frozenset({"auto-compaction-retention"})
    assert ServerConfig(auto_compaction_retention=retention, explicit=explicit).chooses_compaction == chooses
