"""Slips that would succeed with another result than was meant. Each is refused before any request."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd.cli.etcdctl.commands import txn
from pyetcd.cli.etcdctl.main import main as etcdctl
from pyetcd.cli.etcdutl.main import main as etcdutl
from pyetcd.cli.exits import Exit
from tests.cli.etcdctl.scripted import Scripted, scripted


@pytest.fixture(scope="module")
def server() -> Iterator[Scripted]:
    with scripted({}) as made:
        yield made


@pytest.mark.parametrize(
    ("line", "remedy"),
    [
        ("undo 5 --prefix --dry-run", "write --prefix=VALUE"),
        ("user add ann --new-user-password --password=hush", "write --new-user-password=VALUE"),
        ("del /app/ \u2013prefix", "type --prefix anew"),
        ("put key \u2014password=hush", "type --password anew"),
        ("role grant-permission r write /app/ \xa0--prefix", "type --prefix anew"),
        ("del /app/ prefix", "write --prefix"),
        ("role grant-permission r write /app/ prefix", "write --prefix"),
        ("undo 5 --prefix a/ --prefix b/", "only one value"),
        ("member add two --peer-urls http://a:1 --peer-urls http://b:1", "only one value"),
        ("member replace two --old-id=", "must not be empty"),
        ("make-mirror http://SOURCE", "the destination is the source"),
        ("make-mirror SOURCE --prefix a/ --dest-prefix a/copy/", "the destination is the source"),
        ("snapshot save pipe", "name - and redirect"),
    ],
)
def test_a_slip_is_refused_with_its_remedy(
    server: Scripted,
    line: str,
    remedy: str,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capfd: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.chdir(tmp_path)
    os.mkfifo("pipe")
    server.take_asked()
    words = line.replace("SOURCE", server.endpoint).split(" ")
    assert etcdctl(["etcdctl", f"--endpoints={server.endpoint}", *words]) != 0
    said = capfd.readouterr().err
    assert remedy in said
    assert "hush" not in said
    assert server.asked == []


@pytest.mark.parametrize("command", ["endpoint health", "endpoint status", "endpoint hashkv", "defrag"])
def test_no_endpoint_is_no_success(command: str) -> None:
    assert etcdctl(["etcdctl", *command.split(), "--endpoints="]) == 1


def test_an_empty_variable_names_no_data_directory(capfd: pytest.CaptureFixture[str]) -> None:
    assert etcdutl(["etcdutl", "snapshot", "restore", "backup.db", "--data-dir", ""]) == 128
    assert "--data-dir is empty" in capfd.readouterr().err


def test_an_open_quote_makes_no_range_of_a_key() -> None:
    with pytest.raises(Exit, match="a quote is not closed"):
        txn.parse_operation('get "my notes')
