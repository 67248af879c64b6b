"""The memory budget: its flag, and the default that follows the cgroup's limit."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.config.assemble import with_defaults
from pyetcd.config.checks import ConfigError, validate
from pyetcd.config.memory_limit import memory_limit_bytes
from pyetcd.config.server_config import ServerConfig

MIB = 1 << 20


@pytest.mark.parametrize(
    ("groups", "files", "limit"),
    [
        ("0::/\n", {"memory.max": "1000\n"}, 1000),
        ("0::/a/b\n", {"a/b/memory.max": "max\n", "a/memory.max": "2000\n"}, 2000),
        ("0::/a/b\n", {"a/b/memory.max": "500\n", "a/memory.max": "2000\n"}, 500),
        ("0::/a\n", {"a/memory.max": "max\n", "a/memory.high": "max\n"}, None),
        ("0::/a/b\n", {"a/b/memory.max": "2000\n", "a/memory.high": "700\n"}, 700),
        ("5:cpu:/\n4:memory:/docker/1f\n0::/\n", {"memory/memory.limit_in_bytes": "3000\n"}, 3000),
        ("4:cpu,memory:/a\n", {"memory/a/memory.limit_in_bytes": "4000\n"}, 4000),
        ("", {}, None),
    ],
)
def test_the_lowest_limit_above_the_process_counts(
    tmp_path: Path, groups: str, files: dict[str, str], limit: int | None
) -> None:
    texts = {"proc/self/cgroup": groups} | {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in texts.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert memory_limit_bytes(tmp_path) == limit


@pytest.mark.parametrize(
    ("given", "limit", "budget"),
    [
        (0, None, 256 * MIB),
        (0, 8192 * MIB, 256 * MIB),
        (0, 512 * MIB, 128 * MIB),
        (0, 32 * MIB, 16 * MIB),
        (1024 * MIB, 512 * MIB, 1024 * MIB),
    ],
)
def test_the_default_budget_is_at_most_a_quarter_of_the_limit(
    given: int, limit: int | None, budget: int
) -> None:
    config = with_defaults(ServerConfig(memory_budget_bytes=given), "", limit)
    assert config.effective_memory_budget_bytes == budget


def test_a_budget_that_was_meant_as_megabytes_is_refused() -> None:
    with pytest.raises(ConfigError, match=r"--memory-budget-bytes must be at least 16777216 \(set to 256\)"):
        validate(ServerConfig(memory_budget_bytes=256))
