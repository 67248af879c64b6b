"""A credential goes only to its own cloud. These tests only ask for the address, and send nothing."""

from __future__ import annotations

import json
import os
from pathlib import Path

import pytest

from pyetcd.server.archive.clouds import CLOUDS
from pyetcd.server.archive.errors import ArchiveError

PRINCIPAL = {"AZURE_CLIENT_ID": "a", "AZURE_TENANT_ID": "b", "AZURE_CLIENT_SECRET": "c"}
GOVERNMENT = {"AZURE_AUTHORITY_HOST": "https://login.microsoftonline.us/"}
ITS_STORAGE = "https://acme.blob.core.usgovcloudapi.net"
UNIVERSE = {"GOOGLE_CLOUD_UNIVERSE_DOMAIN": "s3nsapis.fr"}


def key(**fields: str) -> dict[str, str]:
    return {"GOOGLE_SERVICE_ACCOUNT_KEY": json.dumps({"private_key": "dummy", **fields})}


def address(monkeypatch: pytest.MonkeyPatch, scheme: str, query: str, variables: dict[str, str]) -> object:
    for name in list(os.environ):
        if name.startswith(("AWS_", "AZURE_", "GOOGLE_", "STORAGE_")):
            monkeypatch.delenv(name)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    config = CLOUDS[scheme].access(query).config
    return config.get("base_url") or config["endpoint"]


@pytest.mark.parametrize(
    ("scheme", "query", "variables", "expected"),
    [
        ("gs", "", key(), "https://storage.googleapis.com"),
        ("gs", "", key(universe_domain="s3nsapis.fr"), "https://storage.s3nsapis.fr"),
        ("gs", "", key(universe_domain="googleapis.com") | UNIVERSE, "https://storage.googleapis.com"),
        ("gs", "", {"GOOGLE_BEARER_TOKEN": "token"} | UNIVERSE, "https://storage.s3nsapis.fr"),
        ("az", f"account=acme&endpoint={ITS_STORAGE}", PRINCIPAL | GOVERNMENT, ITS_STORAGE),
        (
            "az",
            "account=acme",
            PRINCIPAL | {"AZURE_AUTHORITY_HOST": "https://login.microsoftonline.com/"},
            "https://acme.blob.core.windows.net",
        ),
    ],
)
def test_the_storage_is_in_the_cloud_of_the_credentials(
    monkeypatch: pytest.MonkeyPatch, scheme: str, query: str, variables: dict[str, str], expected: str
) -> None:
    assert address(monkeypatch, scheme, query, variables) == expected


@pytest.mark.parametrize(
    ("scheme", "query", "variables", "remedy"),
    [
        ("az", "account=acme", PRINCIPAL | GOVERNMENT, "the option endpoint"),
        ("az", "account=acme", {"AZURE_STORAGE_SAS_TOKEN": "sig=a"} | GOVERNMENT, "the option endpoint"),
        ("az", f"account=acme&endpoint={ITS_STORAGE}", PRINCIPAL, "set AZURE_AUTHORITY_HOST"),
        (
            "s3",
            "credentials=role",
            {"AWS_ROLE_ARN": "arn:aws-cn:iam::1:role/a", "AWS_WEB_IDENTITY_TOKEN_FILE": "token"},
            "AWS_REGION",
        ),
    ],
)
def test_settings_that_name_two_clouds_are_refused(
    monkeypatch: pytest.MonkeyPatch, scheme: str, query: str, variables: dict[str, str], remedy: str
) -> None:
    with pytest.raises(ArchiveError, match=remedy):
        address(monkeypatch, scheme, query, variables)


def test_a_login_of_another_universe_is_not_renewed_in_the_public_one(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    login = tmp_path / "login.json"
    login.write_text(json.dumps({"type": "authorized_user"}))
    with pytest.raises(ArchiveError, match="use a key"):
        address(monkeypatch, "gs", "", {"GOOGLE_APPLICATION_CREDENTIALS": str(login)} | UNIVERSE)
