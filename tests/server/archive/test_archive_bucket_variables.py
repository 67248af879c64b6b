"""AWS's regions, and variables as Secrets and templates deliver them: with a line break, or empty."""

from __future__ import annotations

import json
import os
import re
from pathlib import Path
from typing import Any

import pytest
from botocore.session import Session

from pyetcd.server.archive import buckets
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.archive.stores import open_store
from tests.server.archive.archive_tools import tool
from tests.server.archive.bucket_servers import Scripted

NAMES = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_REGION")
OTHER_NAMES = (
    *(
        "AWS_DEFAULT_REGION",
        "AWS_ENDPOINT",
        "AWS_ENDPOINT_URL",
        "AWS_ENDPOINT_URL_S3",
        "AWS_ENDPOINT_URL_STS",
    ),
    *("AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CA_BUNDLE", "AWS_SERVER_SIDE_ENCRYPTION"),
)


@pytest.mark.parametrize(("token", "sent"), [("session\r\n", "session"), ("", None), ("\n", None)])
def test_blanks_are_dropped_and_an_empty_token_is_none(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, token: str, sent: str | None
) -> None:
    for name in NAMES:
        monkeypatch.setenv(name, token if name == "AWS_SESSION_TOKEN" else "dummy\n")
    open_store(server.location, may_create=False).read("a")
    assert [headers.get("x-amz-security-token") for _, headers in server.requests] == [sent]


@pytest.mark.parametrize("name", NAMES)
def test_a_variable_with_an_inner_line_break_is_refused_by_name(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.setenv(name, "two\nlines")
    with pytest.raises(ArchiveError, match=f"^{name} contains a line break"):
        open_store(server.location, may_create=False)


@pytest.mark.parametrize("empty", ["", "\n"])
def test_empty_variables_do_not_hide_a_role(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, empty: str
) -> None:
    for name in (*NAMES, *OTHER_NAMES):
        monkeypatch.setenv(name, empty)
    (tmp_path / "token").write_text("dummy")
    monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", server.url)
    monkeypatch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", str(tmp_path / "token"))
    keys = {"AccessKeyId": "role", "SecretAccessKey": "dummy", "Token": "dummy"}
    server.answers.insert(0, (200, json.dumps(keys | {"Expiration": "2100-01-01T00:00:00Z"}).encode()))
    assert open_store(f"{server.location}&credentials=role", may_create=False).read("a") == (b"data", 4)
    _, headers = server.requests[-1]
    assert re.search(r"Credential=role/\d+/us-east-1/", headers["Authorization"])


def settings_of(location: str) -> dict[str, Any]:
    """Return what the library has accepted for this location. No request is sent."""
    return dict(buckets.Bucket(location)._store.config)


def test_empty_endpoints_leave_the_address_to_the_library(
    server: Scripted, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in OTHER_NAMES:
        monkeypatch.setenv(name, "")
    assert [name for name in settings_of("s3://backups") if "endpoint" in name] == []


def test_a_program_that_embeds_a_member_keeps_its_empty_variables(
    server: Scripted, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_PAGER", "")  # turns the pager of AWS's command off
    before = dict(os.environ)
    open_store(server.location, may_create=False)
    with pytest.raises(ArchiveError, match="region"):
        open_store(f"{server.location}&region=no/name", may_create=False)
    assert os.environ == before


def test_each_region_has_the_domain_that_aws_s_own_library_knows(
    server: Scripted, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    monkeypatch.delenv("AWS_ENDPOINT_URL_STS")
    for partition in Session().get_data("partitions")["partitions"]:
        domain = partition["outputs"]["dnsSuffix"]
        region = next(name for name in partition["regions"] if not name.endswith("-global"))
        settings = settings_of(f"s3://backups?region={region}")
        for service, name in (("s3", "endpoint"), ("sts", "endpoint_url_sts")):
            default = f"https://{service}.{region}.amazonaws.com"
            assert settings.get(name, default) == f"https://{service}.{region}.{domain}"


@pytest.mark.parametrize("name", ["AWS_ENDPOINT", "AWS_ENDPOINT_URL"])
def test_a_partition_replaces_no_address_of_the_user(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    monkeypatch.setenv(name, server.url)
    monkeypatch.setenv("AWS_ENDPOINT_URL_STS", server.url)
    assert "amazonaws" not in str(settings_of("s3://backups?region=cn-north-1"))


def test_the_library_s_threads_do_not_grow_with_the_cores(server: Scripted) -> None:
    program = (
        "import os, sys; from pyetcd.server.archive.stores import open_store; "
        "open_store(sys.argv[1], may_create=False).read('a'); "
        "print(len(os.listdir('/proc/self/task')), os.environ['TOKIO_WORKER_THREADS'])"
    )
    said = tool("python", "-c", program, server.location, TOKIO_WORKER_THREADS="64")  # in place of the cores
    assert said.split() == [str(1 + buckets.LIBRARY_THREADS), "64"]
