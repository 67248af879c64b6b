"""As whom the archive signs in each cloud. One scripted server plays the store and every token service."""

from __future__ import annotations

import json
import os
import ssl
from pathlib import Path

import jwt
import pytest

from pyetcd.server.archive import buckets
from pyetcd.server.archive.errors import ArchiveError, Unavailable
from pyetcd.server.archive.stores import open_store
from tests.server.archive.bucket_servers import AZURE_KEY, Scripted
from tests.server.archive.google_server import service_account_key
from tests.support.certificates import Authority

KEYS = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AZURE_STORAGE_KEY", "GOOGLE_SERVICE_ACCOUNT_KEY")
DATA = (200, b"data")
TOKEN = (200, json.dumps({"access_token": "token", "expires_in": 3600, "expires_on": "4000000000"}).encode())
PRINCIPAL = {"AZURE_CLIENT_ID": "client", "AZURE_TENANT_ID": "tenant"}


@pytest.fixture(autouse=True)
def _without_keys(server: Scripted, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in (*KEYS, "AWS_EC2_METADATA_DISABLED"):
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(buckets, "RETRIES", 0)
    monkeypatch.setattr(buckets, "IDENTITY_PAUSES_SECONDS", (0.0, 0.0))


def location(server: Scripted, scheme: str, *, role: bool) -> str:
    return f"{scheme}://backups/etcd?endpoint={server.url}{'&credentials=role' * role}"


def set_all(monkeypatch: pytest.MonkeyPatch, variables: dict[str, str]) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value)


def authorization(server: Scripted) -> str:
    _, headers = server.requests[-1]
    return headers["Authorization"]


@pytest.mark.parametrize("scheme", ["s3", "az", "gs"])
def test_without_keys_nothing_is_asked_unless_the_location_says_so(server: Scripted, scheme: str) -> None:
    with pytest.raises(ArchiveError, match=r"needs .*, or the option credentials=role"):
        open_store(location(server, scheme, role=False), may_create=False)
    assert not server.requests


@pytest.mark.parametrize(
    ("scheme", "variables", "cause"),
    [
        (
            "s3",
            {"AWS_CONTAINER_CREDENTIALS_FULL_URI": "{url}"},
            "needs AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
        ),
        ("s3", {"AWS_EC2_METADATA_DISABLED": "True"}, "AWS_EC2_METADATA_DISABLED forbids"),
        ("s3", {"AWS_PROFILE": "backup"}, "cannot use AWS_PROFILE"),
        ("s3", {"AWS_SHARED_CREDENTIALS_FILE": "file"}, "cannot use AWS_SHARED_CREDENTIALS_FILE"),
        (
            "s3",
            {"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "file"},
            "needs AWS_CONTAINER_CREDENTIALS_FULL_URI",
        ),
        ("s3", {"AWS_ROLE_ARN": "arn"}, "needs AWS_WEB_IDENTITY_TOKEN_FILE"),
        ("s3", {"AWS_WEB_IDENTITY_TOKEN_FILE": "file"}, "needs AWS_ROLE_ARN"),
        ("s3", {"AWS_SECRET_ACCESS_KEY": "hush"}, "AccessKeyId"),
        ("az", {"AZURE_CLIENT_SECRET": "hush"}, "needs AZURE_CLIENT_ID and AZURE_TENANT_ID"),
        ("az", {"AZURE_FEDERATED_TOKEN_FILE": "file", "AZURE_CLIENT_ID": "a"}, "needs AZURE_TENANT_ID"),
        ("az", {"AZURE_CLIENT_CERTIFICATE_PATH": "file"}, "cannot use AZURE_CLIENT_CERTIFICATE_PATH"),
        ("az", {"MSI_ENDPOINT": "{url}"}, "cannot use MSI_ENDPOINT"),
        ("az", {"AZURE_STORAGE_KEY": "hush!"}, "not in base64"),
        ("az", {"AZURE_STORAGE_CONNECTION_STRING": "hush"}, "has no AccountKey"),
        ("az", {"AZURE_STORAGE_CONNECTION_STRING": "AccountKey=hush;BlobEndpoint={url}?hush"}, "endpoint"),
        ("az", {"AZURE_STORAGE_ACCOUNT": ""}, "the storage account's name"),
        ("gs", {"GOOGLE_APPLICATION_CREDENTIALS": '{"private_key": "hush"}'}, "cannot read the file"),
        ("gs", {"GOOGLE_SERVICE_ACCOUNT_KEY": '"hush"'}, "not a JSON object"),
        ("gs", {"GOOGLE_SERVICE_ACCOUNT_KEY": '{"private_key": "", "disable_oauth": "hush"}'}, "wrong type"),
        ("gs", {"GOOGLE_SERVICE_ACCOUNT_KEY": '{"type": "external_account"}'}, "neither"),
        ("gs", {"GOOGLE_SERVICE_ACCOUNT_KEY": "hush", "GOOGLE_BEARER_TOKEN": "hush"}, "one identity"),
        ("gs", {"NO_GCE_CHECK": "true"}, "NO_GCE_CHECK forbids"),
        ("gs", {"GCE_METADATA_HOST": "{url}"}, "must have the form HOST"),
    ],
)
def test_an_identity_that_cannot_be_used_is_refused_and_not_replaced_by_the_machine_s(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, scheme: str, variables: dict[str, str], cause: str
) -> None:
    set_all(monkeypatch, {name: value.replace("{url}", server.url) for name, value in variables.items()})
    with pytest.raises(ArchiveError, match=cause) as raised:
        open_store(location(server, scheme, role=True), may_create=False)
    assert "hush" not in str(raised.value)


def test_aws_asks_the_metadata_service_that_its_usual_variable_names(
    server: Scripted, monkeypatch: pytest.MonkeyPatch
) -> None:
    keys = {
        "AccessKeyId": "named",
        "SecretAccessKey": "a",
        "Token": "b",
        "Expiration": "2100-01-01T00:00:00Z",
    }
    with Scripted() as named:
        named.answers = [(200, b"token"), (200, b"role"), (200, json.dumps(keys).encode())]
        monkeypatch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", f"{named.url}/")
        open_store(location(server, "s3", role=True), may_create=False).read("a")
    assert "Credential=named/" in authorization(server)


@pytest.mark.parametrize(
    ("variables", "role", "asked"),
    [
        ({"AZURE_CLIENT_SECRET": "hush\n"}, False, ("/tenant/oauth2/v2.0/token ", "client_secret=hush&")),
        ({"AZURE_FEDERATED_TOKEN_FILE": "file"}, True, ("/tenant/oauth2/v2.0/token ", "assertion=signed&")),
        ({"AZURE_FEDERATED_TOKEN_FILE": "", "AZURE_OBJECT_ID": "other"}, True, ("/?", "client_id=client ")),
        ({"AZURE_FEDERATED_TOKEN_FILE": "file\n"}, True, ("/tenant/oauth2/v2.0/token ", "assertion=signed&")),
        ({"IDENTITY_ENDPOINT": ""}, True, ("/?", "client_id=client ")),
        ({"IDENTITY_ENDPOINT": "{url}/named"}, True, ("/named?", "client_id=client ")),
    ],
    ids=[
        "service principal",
        "workload identity",
        "managed identity",
        "line break",
        "empty",
        "named service",
    ],
)
def test_azure_gets_a_token_for_the_configured_identity(
    server: Scripted,
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    variables: dict[str, str],
    role: bool,
    asked: tuple[str, str],
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("file").write_text("signed")
    variables = {name: value.replace("{url}", server.url) for name, value in variables.items()}
    set_all(monkeypatch, PRINCIPAL | variables | {"AZURE_AUTHORITY_HOST": f"{server.url}/"})
    server.answers = [TOKEN, DATA]
    assert open_store(location(server, "az", role=role), may_create=False).read("a") == (b"data", 4)
    start, field = asked
    assert (server.targets[0].startswith(start), field in server.targets[0]) == (True, True)
    assert authorization(server) == "Bearer token"


def test_azure_uses_the_key_whatever_else_the_library_finds(
    server: Scripted, monkeypatch: pytest.MonkeyPatch
) -> None:
    others = {"AZURE_STORAGE_TOKEN": "other", "AZURE_SKIP_SIGNATURE": "true", "AZURE_USE_AZURE_CLI": "true"}
    set_all(monkeypatch, others | {"AZURE_STORAGE_KEY": f"{AZURE_KEY}\n"})
    open_store(f"{location(server, 'az', role=True)}&account=named", may_create=False).read("a")
    assert authorization(server).startswith("SharedKey named:")


def test_an_azure_connection_string_is_used_only_for_its_own_account(
    server: Scripted, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AZURE_STORAGE_CONNECTION_STRING", f"AccountName=one;AccountKey={AZURE_KEY}")
    with pytest.raises(ArchiveError, match="for another account than two"):
        open_store(f"{location(server, 'az', role=False)}&account=two", may_create=False)


def test_google_signs_with_the_key_file_whatever_else_the_library_finds(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    for owner in ("archive", "stranger"):
        (tmp_path / owner).write_text(service_account_key(owner))
    monkeypatch.setenv("GOOGLE_APPLICATION_CREDENTIALS", f"{tmp_path}/archive\n")
    monkeypatch.setenv("SERVICE_ACCOUNT", f"{tmp_path}/stranger")
    open_store(location(server, "gs", role=True), may_create=False).read("a")
    claims = jwt.decode(authorization(server).split()[1], options={"verify_signature": False})
    assert claims["iss"] == "archive@tests.invalid"


def test_google_takes_an_access_token(server: Scripted, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GOOGLE_BEARER_TOKEN", "token\n")
    open_store(location(server, "gs", role=False), may_create=False).read("a")
    assert authorization(server) == "Bearer token"


def test_a_role_at_google_is_the_workload_s_and_not_a_person_s_login(
    server: Scripted, tmp_path: Path
) -> None:
    login = tmp_path / ".config/gcloud/application_default_credentials.json"
    login.parent.mkdir(parents=True)
    login.write_text(service_account_key("stranger"))
    server.answers = [TOKEN, DATA]
    open_store(location(server, "gs", role=True), may_create=False).read("a")
    assert server.targets[0].startswith("/computeMetadata/v1/instance/service-accounts/default/token")
    assert (authorization(server), os.environ["HOME"]) == ("Bearer token", str(tmp_path))


def test_google_does_not_turn_from_the_named_metadata_service_to_the_machine_s(
    server: Scripted, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("GCE_METADATA_IP")
    open_store(location(server, "gs", role=True), may_create=False)  # this sends no request
    assert os.environ["GCE_METADATA_IP"] == os.environ["GCE_METADATA_HOST"]


@pytest.mark.parametrize("scheme", ["s3", "az", "gs"])
@pytest.mark.parametrize(("status", "kind"), [(404, ArchiveError), (503, Unavailable)])
def test_a_failure_of_the_token_service_is_named_as_one_and_not_quoted(
    server: Scripted, scheme: str, status: int, kind: type[ArchiveError]
) -> None:
    server.answers = [(status, b"hush")]
    cause = rf": cannot get credentials: the server answered {status} [\w ]+$"
    with pytest.raises(ArchiveError, match=cause) as raised:
        open_store(location(server, scheme, role=True), may_create=False).read("a")
    assert (raised.type, "hush" in str(raised.value)) == (kind, False)


def test_an_update_of_azure_s_identity_service_is_outlasted(server: Scripted) -> None:
    server.answers = [(404, b""), (404, b""), TOKEN, (200, b"data")]
    assert open_store(location(server, "az", role=True), may_create=False).read("a")[0] == b"data"


def test_a_token_that_aws_does_not_know_yet_is_sent_again(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """The library speaks to that service only with TLS."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*Authority(tmp_path).issue("sts", ["127.0.0.1"]))
    (tmp_path / "token").write_text("dummy")
    with Scripted(context) as service:
        service.answers = [(400, b"<Error><Code>InvalidIdentityToken</Code></Error>")]
        files = {"AWS_WEB_IDENTITY_TOKEN_FILE": f"{tmp_path}/token", "AWS_CA_BUNDLE": f"{tmp_path}/ca.pem"}
        set_all(monkeypatch, {**files, "AWS_ROLE_ARN": "role", "AWS_ENDPOINT_URL_STS": service.url})
        with pytest.raises(ArchiveError, match=r"InvalidIdentityToken$") as raised:
            open_store(location(server, "s3", role=True), may_create=False).read("a")
        assert (raised.type, len(service.requests)) == (ArchiveError, 3)


@pytest.mark.parametrize("scheme", ["s3", "az", "gs"])
def test_an_answer_with_a_malformed_token_is_not_quoted(server: Scripted, scheme: str) -> None:
    server.answers = [(200, b"token"), (200, b"role")] * (scheme == "s3") + [(200, b'"hush"')]
    with pytest.raises(ArchiveError, match="holds no token") as raised:
        open_store(location(server, scheme, role=True), may_create=False).read("a")
    assert (raised.type, "hush" in str(raised.value)) == (ArchiveError, False)


@pytest.mark.parametrize("line_break", ["\\n", " "], ids=["escaped twice", "folded"])
def test_a_private_key_that_has_lost_its_line_breaks_is_not_quoted(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, line_break: str
) -> None:
    key = json.loads(service_account_key())
    key["private_key"] = key["private_key"].replace("\n", line_break)
    monkeypatch.setenv("GOOGLE_SERVICE_ACCOUNT_KEY", json.dumps(key))
    with pytest.raises(ArchiveError, match=r"\d: the private key is not in PEM; check its line breaks$"):
        open_store(location(server, "gs", role=False), may_create=False)


@pytest.mark.parametrize(
    "variables",
    [
        {"AWS_WEB_IDENTITY_TOKEN_FILE": "hush", "AWS_ROLE_ARN": "arn"},
        {"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": "hush", "AWS_CONTAINER_CREDENTIALS_FULL_URI": "{url}"},
    ],
)
def test_a_token_in_place_of_its_file_s_name_is_not_quoted(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, variables: dict[str, str]
) -> None:
    set_all(monkeypatch, {name: value.replace("{url}", server.url) for name, value in variables.items()})
    with pytest.raises(ArchiveError, match=r"\d: cannot read the file of the role's token$"):
        open_store(location(server, "s3", role=True), may_create=False).read("a")


def test_an_update_of_azure_s_metadata_service_may_pass(server: Scripted) -> None:
    store = open_store(location(server, "az", role=True), may_create=False)
    for answers, kind in (([(410, b"")], Unavailable), ([TOKEN, (410, b"")], ArchiveError)):
        server.answers = answers
        with pytest.raises(ArchiveError, match="410 Gone") as raised:
            store.read("a")
        assert raised.type is kind
