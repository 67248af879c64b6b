"""A protection of TLS that was asked for is applied, or the start is refused with the remedy."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyetcd.config.assemble import from_settings
from pyetcd.config.checks import ConfigError, check_start, validate
from pyetcd.config.config_file import check_ignored_settings, parse_file
from pyetcd.config.flags import FlagError, parse_arguments, without_secrets
from pyetcd.config.server_config import ServerConfig
from pyetcd.server.port.tls.certificates import BadCertificate, Certificates
from pyetcd.server.port.tls.self_signed import with_certificates
from pyetcd.store.storage.files import OsFiles
from tests.support.certificates import Authority

SECURE = "https://127.0.0.1:1"
CLIENT_CHECKS = ["--client-crl-file=f", "--client-cert-allowed-hostname=a"]
PEER_CHECKS = ["--peer-crl-file=f", "--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=a"]
PORTS = [
    *((port, "", CLIENT_CHECKS) for port in ("client-urls", "client-http-urls", "metrics-urls")),
    ("peer-urls", "peer-", PEER_CHECKS),
]
FILE = f"""
listen-client-urls: {SECURE}
listen-peer-urls: https://127.0.0.1:2
peer-transport-security: {{cert-file: c, key-file: k}}
client-transport-security:
  cert-file: c
  key-file: k
"""


def configured(*flags: str) -> ServerConfig:
    return from_settings(parse_arguments(flags))


@pytest.mark.parametrize(("port", "side", "checks"), PORTS)
def test_a_generated_certificate_cancels_no_check(port: str, side: str, checks: list[str]) -> None:
    listen, generated = f"--listen-{port}={SECURE}", f"--{side}auto-tls"
    check_start(configured(listen, generated))
    for check in (f"--{side}client-cert-auth", f"--{side}trusted-ca-file=f", *checks):
        name = check.partition("=")[0]
        with pytest.raises(ConfigError, match=f"{name} has no effect with {generated}.* --{side}cert-file"):
            check_start(configured(listen, generated, check))
        check_start(configured(generated, check))  # http:// is the user's choice


@pytest.mark.parametrize(("port", "side", "checks"), PORTS)
def test_a_check_of_certificates_needs_a_port_that_asks_for_them(
    port: str, side: str, checks: list[str]
) -> None:
    served = (f"--listen-{port}={SECURE}", f"--{side}cert-file=c", f"--{side}key-file=k")
    for check in checks:
        with pytest.raises(ConfigError, match=f"nobody is asked .* set --{side}trusted-ca-file"):
            check_start(configured(*served, check))
        check_start(configured(*served, check, f"--{side}trusted-ca-file=f", f"--{side}auto-tls"))


@pytest.mark.parametrize(("port", "side", "checks"), PORTS)
def test_a_port_that_asks_for_certificates_does_not_admit_every_public_one(
    port: str, side: str, checks: list[str]
) -> None:
    asking = (f"--{side}cert-file=c", f"--{side}key-file=k", f"--{side}client-cert-auth")
    listen, (revocations, *names) = f"--listen-{port}={SECURE}", checks
    for more in ([], [revocations]):
        with pytest.raises(ConfigError, match=f"would admit .* set --{side}trusted-ca-file"):
            check_start(configured(listen, *asking, *more))
    for narrowing in (f"--{side}trusted-ca-file=f", *names):
        check_start(configured(listen, *asking, revocations, narrowing))
    check_start(configured(*asking))


def test_so_do_the_common_names_of_clients_in_a_file() -> None:
    with pytest.raises(ConfigError, match="allowed-cn has no effect"):
        check_start(parse_file(f"{FILE}  allowed-cn: [a]".encode()))


def test_a_member_that_listens_without_tls_still_verifies_the_peers_that_it_dials(tmp_path: Path) -> None:
    config = configured(f"--data-dir={tmp_path}", "--peer-auto-tls", "--peer-trusted-ca-file=ca")
    dialling = with_certificates(OsFiles(), config, 0.0).peer_tls
    assert (dialling.trusted_ca_file, dialling.self_signed) == ("ca", False)


@pytest.mark.parametrize(
    "flag",
    [
        "--tls-min-version=TLS1.3",
        "--cipher-suites=TLS_AES_128_GCM_SHA256",
        "--cipher-suites=TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
        "--peer-cert-allowed-cn=a",
    ],
)
def test_a_member_without_files_still_dials_with_its_restrictions(flag: str) -> None:
    config = configured(flag)
    assert Certificates(OsFiles(), config).dial(config.peer_tls, "") is not None


@pytest.mark.parametrize(("content", "cause"), [(None, "no such file"), (b"nonsense", "malformed crl")])
def test_an_unusable_revocation_list_refuses_the_start(
    tmp_path: Path, content: bytes | None, cause: str
) -> None:
    authority, listed = Authority(tmp_path), tmp_path / "list"
    cert, key = authority.issue("member")
    if content is not None:
        listed.write_bytes(content)
    config = configured(f"--cert-file={cert}", f"--key-file={key}", f"--client-crl-file={listed}")
    with pytest.raises(BadCertificate, match=f"revocation list {listed} is unusable.*{cause}"):
        Certificates(OsFiles(), config).serve(config.client_tls, check_address=False)


@pytest.mark.parametrize(
    ("line", "remedy"),
    [
        ("client-cert-auth: true", "set client-transport-security.client-cert-auth"),
        ("peer-cert-allowed-cn: a", "set peer-transport-security.allowed-cn"),
        ("client-crl-file: f", "use flags"),
        ("  crl-file: f", "use flags"),
        ("  tls-min-version: TLS1.3", "set tls-min-version"),
    ],
)
def test_a_protection_in_the_wrong_place_of_a_file_is_refused(line: str, remedy: str) -> None:
    with pytest.raises(ConfigError, match=remedy):
        parse_file((FILE + line).encode())
    parse_file((FILE.replace("https", "http") + line).encode())


@pytest.mark.parametrize(
    ("flags", "variables"), [(["--client-cert-auth"], {}), ([], {"ETCD_CLIENT_CERT_AUTH": "true"})]
)
def test_a_file_does_not_cancel_the_protection_of_a_flag_or_a_variable(
    flags: list[str], variables: dict[str, str]
) -> None:
    with pytest.raises(ConfigError, match="client-cert-auth has no effect"):
        check_ignored_settings(parse_file(FILE.encode()), parse_arguments(flags), variables)
    checking = parse_file(f"{FILE}  trusted-ca-file: f".encode())
    check_ignored_settings(checking, parse_arguments(flags), variables)


def test_initial_auth_needs_a_way_for_root_to_log_in_and_is_not_cancelled() -> None:
    certificates = ("--cert-file=c", "--key-file=k", "--trusted-ca-file=f", "--client-cert-auth")
    check_start(configured("--initial-auth", "--initial-root-password-file=f"))
    check_start(configured("--initial-auth", f"--listen-client-urls={SECURE}", *certificates))
    for flags in ((), certificates, (f"--listen-client-urls={SECURE}", *certificates[:-1])):
        with pytest.raises(ConfigError, match="root could never log in"):
            check_start(configured("--initial-auth", *flags))
    with pytest.raises(ConfigError, match="no effect without --initial-auth"):
        check_start(configured("--initial-root-password-file=f"))
    with pytest.raises(ConfigError, match="set initial-auth in that file"):
        check_ignored_settings(parse_file(b"name: a"), parse_arguments(["--initial-auth"]), {})


def test_a_file_may_put_aside_what_asks_for_nothing() -> None:
    variables = {"ETCD_CLIENT_CERT_AUTH": "false", "ETCD_TLS_MIN_VERSION": "TLS1.2", "ETCD_PEER_CRL_FILE": ""}
    check_ignored_settings(parse_file(FILE.encode()), parse_arguments(["--trusted-ca-file="]), variables)


@pytest.mark.parametrize(
    "flag",
    [
        "--advertise-client-urls=http://a:1,http://me:hush@a:2",
        "--listen-client-urls=http://me:hush@127.0.0.1:1",
        "--listen-client-http-urls=http://me:hush@127.0.0.1:1",
        "--listen-metrics-urls=http://me:hush@127.0.0.1:1",
        "--listen-peer-urls=http://me:hush@127.0.0.1:1",
        "--initial-advertise-peer-urls=http://me:hush@a:1",
        "--initial-cluster=a=http://a:1,b=http://me:hu@hush@b:1",
        "--discovery-endpoints=http://me:hush@a:1",
    ],
)
def test_a_password_in_a_url_is_refused_and_not_shown(flag: str) -> None:
    name = flag.partition("=")[0]
    with pytest.raises(ConfigError, match=f"^{name} has a password") as refusal:
        validate(configured(flag))
    shown = " ".join([str(refusal.value), *without_secrets([flag, *flag.split("=", 1)])])
    assert ("hush" in shown, shown.count("//***@")) == (False, 2)


def test_a_password_in_an_endpoint_without_a_scheme_is_not_shown() -> None:
    shown = without_secrets(["--discovery-endpoints", "me:hush@a:1,b:1,http://me:hush@c:1"])
    assert shown == ["--discovery-endpoints", "***@a:1,b:1,http://***@c:1"]


@pytest.mark.parametrize("url", ["me:hush@a:1", "http://me:hush/more@a:1", "http://me:hush#more@a:1"])
def test_the_error_about_a_malformed_url_shows_no_password(url: str) -> None:
    with pytest.raises(FlagError) as refusal:
        configured(f"--advertise-client-urls={url}")
    assert "hush" not in str(refusal.value)
