"""AWS's variables as Secrets and templates deliver them: with a final line break, or empty."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pyetcd.archive.errors import ArchiveError
from pyetcd.archive.stores import open_store
from tests.archive.s3_servers import Scripted, use_only

NAMES = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_REGION")


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Scripted]:
    with Scripted() as started:
        use_only(monkeypatch, started.url)
        yield started


@pytest.mark.parametrize(("token", "sent"), [("session\r\n", "session"), ("", None), ("\n", None)])
def test_blanks_are_dropped_and_an_empty_token_is_none(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, token: str, sent: str | None
) -> None:
    for name in NAMES:
        monkeypatch.setenv(name, token if name == "AWS_SESSION_TOKEN" else "dummy\n")
    open_store(server.place).read("a")
    assert [headers.get("x-amz-security-token") for _, headers in server.requests] == [sent]


@pytest.mark.parametrize("name", NAMES)
def test_a_variable_with_an_inner_line_break_is_refused_by_name(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.setenv(name, "two\nlines")
    with pytest.raises(ArchiveError, match=f"^{name} contains a line break"):
        open_store(server.place)
