"""What a bucket makes of answers and failures that a sound server does not give on demand."""

from __future__ import annotations

import base64
import hashlib
import ssl
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyetcd.server.archive import buckets
from pyetcd.server.archive.bucket_errors import cause_of
from pyetcd.server.archive.errors import ArchiveError, Damaged, Taken, Unavailable
from pyetcd.server.archive.stores import open_store
from tests.server.archive.bucket_servers import Scripted
from tests.support.certificates import Authority
from tests.support.ports import free_port


def refusal(status: int, code: str) -> tuple[int, bytes]:
    return status, f"<Error><Code>{code}</Code><AWSAccessKeyId>dummy</AWSAccessKeyId></Error>".encode()


STORED, EXISTS, ABSENT = (200, b""), refusal(412, "PreconditionFailed"), refusal(404, "NoSuchKey")
CONFLICT = refusal(409, "ConditionalRequestConflict")


@pytest.fixture
def secure(server: Scripted, tmp_path: Path) -> Iterator[Scripted]:
    """Its authority's certificate is ca.pem in `tmp_path`."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*Authority(tmp_path).issue("s3", ["127.0.0.1"]))
    with Scripted(context) as started:
        yield started


@pytest.mark.parametrize("first", [[CONFLICT, ABSENT], [refusal(503, "SlowDown")]], ids=["409", "503"])
def test_a_write_is_repeated_when_the_server_asks_for_it(
    server: Scripted, first: list[tuple[int, bytes]]
) -> None:
    server.answers = [*first, STORED, EXISTS]
    open_store(server.location, may_create=False).create("a", [b"data"])
    writes = [headers for method, headers in server.requests if method == "PUT"]
    checksum = base64.b64encode(hashlib.sha256(b"data").digest()).decode()
    assert [(each["If-None-Match"], each["x-amz-checksum-sha256"]) for each in writes] == [
        ("*", checksum)
    ] * 3


def test_a_conflict_counts_as_taken_only_if_the_object_is_there(
    server: Scripted, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(buckets, "CONFLICT_PAUSES_SECONDS", (0.0,))
    server.answers = [CONFLICT, ABSENT] * 2
    with pytest.raises(ArchiveError, match=r"cannot write .*: ConditionalRequestConflict$"):
        open_store(server.location, may_create=False).create("a", [b"data"])
    server.answers = [CONFLICT, (200, b"theirs")]
    with pytest.raises(Taken):
        open_store(server.location, may_create=False).create("a", [b"data"])


@pytest.mark.parametrize(
    ("answer", "cause"), [((404, b"no route"), "404 Not Found"), (refusal(404, "NoSuchUser"), "NoSuchUser")]
)
def test_only_the_answer_no_such_key_means_that_an_object_is_missing(
    server: Scripted, answer: tuple[int, bytes], cause: str
) -> None:
    server.answers = [answer]
    with pytest.raises(ArchiveError, match=f"^cannot read .*{cause}$") as raised:
        open_store(server.location, may_create=False).read("a")
    assert not isinstance(raised.value, Damaged)


@pytest.mark.parametrize("scheme", ["s3", "az", "gs"])
def test_only_trouble_that_may_pass_counts_as_unavailable(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, scheme: str
) -> None:
    monkeypatch.setattr(buckets, "RETRIES", 0)
    store = open_store(f"{scheme}://backups/etcd?endpoint={server.url}", may_create=False)
    passing = {503: "ServerBusy", 500: "InternalError", 429: "SlowDown", 408: "Late", 400: "RequestTimeout"}
    lasting = {
        403: "AccessDenied",
        404: "NoSuchBucket",
        400: "ExpiredToken",
        501: "NotImplemented",
        507: "Full",
    }
    for kind, answers in ((Unavailable, passing), (ArchiveError, lasting)):
        for status, code in answers.items():
            server.answers = [refusal(status, code)]
            with pytest.raises(ArchiveError, match=f": {code}$") as raised:
                store.read("a")
            assert raised.type is kind


def test_a_refused_connection_may_pass_only_if_the_server_was_there_before(server: Scripted) -> None:
    with Scripted() as gone:
        known = open_store(gone.location, may_create=False)
        known.read("a")
    for store, kind in ((known, Unavailable), (open_store(gone.location, may_create=False), ArchiveError)):
        with pytest.raises(ArchiveError, match="Connection refused") as raised:
            store.read("a")
        assert raised.type is kind


def test_a_wrong_certificate_or_protocol_does_not_pass(server: Scripted, secure: Scripted) -> None:
    for url, cause in ((secure.url, "SSL_CERT_FILE"), (server.url.replace("http", "https"), "TLS")):
        with pytest.raises(ArchiveError, match=cause) as raised:
            open_store(f"gs://backups/etcd?endpoint={url}", may_create=False).read("a")
        assert raised.type is ArchiveError


def test_the_check_of_conditional_writes_outlasts_google_s_limit_for_one_name(
    server: Scripted, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(buckets, "RETRIES", 0)
    server.answers = [STORED, refusal(429, "SlowDown"), EXISTS]
    open_store(f"gs://backups/etcd?endpoint={server.url}", may_create=False).create("a", [b"data"])
    assert [headers["x-goog-if-generation-match"] for _, headers in server.requests] == ["0"] * 3


def test_temporary_credentials_send_their_session_token(
    server: Scripted, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_SESSION_TOKEN", "dummy-session")
    open_store(server.location, may_create=False).read("a")
    assert [headers["x-amz-security-token"] for _, headers in server.requests] == ["dummy-session"]


def test_a_server_may_answer_a_range_with_the_whole_object(server: Scripted) -> None:
    assert open_store(server.location, may_create=False).read("a", 2) == (b"da", 4)


@pytest.mark.parametrize("name", ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"])
def test_the_endpoint_in_the_url_overrides_the_environment(
    server: Scripted, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    with Scripted() as other:
        other.answers = [(200, b"other")]
        monkeypatch.setenv(name, other.url)
        assert open_store(server.location, may_create=False).read("a")[0] == b"data"
        assert open_store(server.location.partition("?")[0], may_create=False).read("a")[0] == b"other"


def test_a_failure_names_its_cause_and_no_key(
    server: Scripted, secure: Scripted, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(buckets, "RETRIES", 0)
    server.answers = [refusal(403, "InvalidAccessKeyId"), (502, b"dummy"), (301, b"")]
    for url, cause in (
        (server.url, "InvalidAccessKeyId"),
        (server.url, "the server answered 502 Bad Gateway"),
        (server.url, "another region"),
        (f"http://127.0.0.1:{free_port()}", "Connection refused"),
        (server.url.replace("http", "https"), "does not speak TLS"),
        (secure.url.replace("https", "http"), "with https://"),
        (secure.url, "unknown authority; .* AWS_CA_BUNDLE"),
    ):
        with pytest.raises(ArchiveError, match=f"at {url}: .*{cause}") as raised:
            open_store(f"s3://backups/etcd?endpoint={url}", may_create=False).read("a")
        assert "dummy" not in str(raised.value)


def test_an_unforeseen_failure_does_not_quote_the_query_of_its_request() -> None:
    error = OSError("Error performing POST https://sts.invalid/?WebIdentityToken=secret in 1ms\nmore")
    assert cause_of(error) == "Error performing POST https://sts.invalid/ in 1ms"


def test_a_private_authority_is_trusted_and_plain_http_needs_none(
    server: Scripted, secure: Scripted, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", "/dev/null")
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path / "none"))
    assert open_store(server.location, may_create=False).read("a")[0] == b"data"
    for bundle, cause in (("", "no root certificates"), (tmp_path / "none", "No such"), ("/dev/null", "PEM")):
        monkeypatch.setenv("AWS_CA_BUNDLE", str(bundle))
        with pytest.raises(ArchiveError, match=cause):
            open_store(secure.location, may_create=False)
    monkeypatch.setenv("AWS_CA_BUNDLE", str(tmp_path / "ca.pem"))
    assert open_store(secure.location, may_create=False).read("a")[0] == b"data"


def test_a_bundle_of_authorities_is_read_again_when_it_changes(
    secure: Scripted, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (former := tmp_path / "former").mkdir()
    Authority(former)
    monkeypatch.setenv("AWS_CA_BUNDLE", str(former / "ca.pem"))
    store = open_store(secure.location, may_create=False)
    with pytest.raises(ArchiveError, match="certificate"):
        store.read("a")
    (tmp_path / "ca.pem").replace(former / "ca.pem")
    assert store.read("a")[0] == b"data"


@pytest.mark.parametrize("value", [' "hush"', " 'hush'", ": [104, 117, 115, 104]"])
def test_an_unknown_error_is_passed_on_without_the_value_that_it_quotes(value: str) -> None:
    assert cause_of(ValueError(f"a new error{value}")) == "a new error"


@pytest.mark.parametrize(
    ("code", "kind"),
    [
        ("Throttling", Unavailable),
        ("ThrottlingException", Unavailable),
        ("IDPCommunicationError", Unavailable),
        ("KMS.ThrottlingException", Unavailable),
        ("KMS.DisabledException", ArchiveError),
    ],
)
def test_aws_may_throttle_with_the_status_400(server: Scripted, code: str, kind: type[ArchiveError]) -> None:
    server.answers = [refusal(400, code)]
    with pytest.raises(ArchiveError, match=f": {code}$") as raised:
        open_store(server.location, may_create=False).read("a")
    assert raised.type is kind
