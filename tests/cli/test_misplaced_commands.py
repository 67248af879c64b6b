"""A command line that selects nothing to run."""

import pytest

from tests.server.archive.archive_tools import tool


@pytest.mark.parametrize(
    ("line", "code", "meant"),
    [
        ("etcdctl archive verify --restore place", 1, "etcdutl archive verify"),
        ("etcdutl archive status", 1, "etcdctl archive status"),
        ("etcdutl doctor", 1, "etcdctl doctor"),
        ("etcdctl snapshot restore file --data-dir d", 1, "etcdutl snapshot restore"),
        ("etcdctl snapshot status file", 1, "etcdutl snapshot status"),
    ],
)
def test_the_program_that_has_the_command_is_named(line: str, code: int, meant: str) -> None:
    assert tool(*line.split(), code=code).endswith(f"run '{meant}'.\n")


@pytest.mark.parametrize("program", ["etcdctl", "etcdutl"])
def test_archive_fails_without_a_subcommand_unless_help_is_wanted(program: str) -> None:
    assert "needs a subcommand" in tool(program, "archive", code=1)
    assert f'unknown command "verfy" for "{program} archive"' in tool(program, "archive", "verfy", code=1)
    assert "Error" not in tool(program, "archive", "--help")
