"""`--config-file`: read as etcd 3.7.4 reads it, refused in its words."""

import json
from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyetcd.base import logs
from pyetcd.config.checks import ConfigError, compaction_retention_ns, validate
from pyetcd.config.config_file import UrlKeyError, parse_file
from pyetcd.config.server_config import ServerConfig


def test_an_empty_file_is_the_default() -> None:
    assert parse_file(b"") == parse_file(b"# nothing\n") == ServerConfig()


def test_keys_are_the_flags_names() -> None:
    config = parse_file(
        b"""
        name: full
        data-dir: d
        listen-client-urls: http://127.0.0.1:3,http://127.0.0.1:2
        Max-Txn-Ops: 77
        compact-hash-check-time: 5000000000
        quota-backend-bytes: -1
        pre-vote: false
        cipher-suites: [B, A]
        log-outputs: [stderr]
        host-whitelist: b,a
        cors: "*"
        feature-gates: CompactHashCheck=true
        auto-compaction-mode: revision
        auto-compaction-retention: "1000"
        initial-cluster-state: ""
        self-signed-cert-validity: 0
        warning-unary-request-duration: 0
        socket-options: {reuse-port: true, reuse-address: true}
        """
    )
    assert (config.name, config.data_dir, config.max_txn_ops) == ("full", "d", 77)
    assert [url.text for url in config.listen_client_urls] == ["http://127.0.0.1:2", "http://127.0.0.1:3"]
    assert config.compact_hash_check_time_seconds == 5.0
    assert (config.quota_backend_bytes, config.quota_limit_bytes) == (-1, None)
    assert not config.pre_vote
    assert (config.cipher_suites, config.host_whitelist, config.cors) == (("B", "A"), ("a", "b"), ("*",))
    assert config.logging.outputs == ("stderr",)
    assert config.feature("CompactHashCheck")
    assert compaction_retention_ns(config) == 1000
    assert (config.initial_cluster_state, config.self_signed_cert_validity_years) == ("new", 1)
    assert config.warning_unary_request_duration_seconds == 0.3
    assert config.socket_reuse_port
    assert config.socket_reuse_address
    assert {"name", "Max-Txn-Ops"} <= config.explicit


@pytest.mark.parametrize(
    ("text", "bound"),
    [(b"", 0), (b"snapshot-catchup-entries: 5000", 5000), (b"Snapshot-CatchUp-Entries: 5000", 5000)],
)
def test_a_number_of_catch_up_entries_is_a_bound_even_if_it_is_the_default(text: bytes, bound: int) -> None:
    assert parse_file(text).given_snapshot_catchup_entries == bound


def test_security_and_discovery_have_sections() -> None:
    config = parse_file(
        b"""
        client-transport-security:
          cert-file: c
          client-cert-auth: true
          auto-tls: true
          allowed-hostname: [a, b]
        peer-transport-security: {key-file: k, allowed-cn: [x], skip-client-san-verification: true}
        discovery-config:
          token: t
          client:
            endpoints: [e]
            dial-timeout: 3000000000
            secure: {cacert: ca, insecure-transport: false}
            auth: {username: u, password: p}
        """
    )
    assert (config.client_tls.cert_file, config.client_tls.allowed_hostnames) == ("c", ("a", "b"))
    assert config.client_tls.client_cert_auth
    assert config.client_tls.auto_tls
    assert (config.peer_tls.key_file, config.peer_tls.allowed_cns) == ("k", ("x",))
    assert config.peer_tls.skip_client_san_verify
    discovery = config.discovery
    assert (discovery.token, discovery.endpoints, discovery.dial_timeout_seconds) == ("t", ("e",), 3.0)
    assert (discovery.cacert, discovery.insecure_transport) == ("ca", False)
    assert (discovery.user, discovery.password) == ("u", "p")
    assert config.initial_cluster == "", "discovery pushes the default cluster aside"
    assert "peer-key-file" in config.explicit


def test_upstreams_sample_with_its_keys_of_old_is_taken(capfd: pytest.CaptureFixture[str]) -> None:
    config = parse_file(
        b"""
        name: 'default'
        data-dir:
        cors:
        discovery-fallback: 'proxy'
        proxy: 'off'
        proxy-read-timeout: 0
        strict-reconfig-check: false
        enable-pprof: true
        client-transport-security: {cert-file: , auto-tls: false}
        peer-transport-security: {allowed-cn: , allowed-hostname: }
        cipher-suites: [
          TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
        ]
        tls-max-version: 'TLS1.3'
        """
    )
    validate(config)
    assert not config.strict_reconfig_check
    assert config.enable_pprof
    assert '"keys":["discovery-fallback","proxy","proxy-read-timeout"]' in capfd.readouterr().err


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("log-level: 5", "log-level must be a string"),
        ("heartbeat-interval: abc", f"heartbeat-interval must be a whole number from 0 to {2**64 - 1}"),
        ("corrupt-check-time: 10m", "corrupt-check-time must be a whole number of nanoseconds"),
        ("enable-pprof: 'true'", "enable-pprof must be true or false"),
        ("max-txn-ops: -1", "max-txn-ops must be a whole number from 0 to "),
        ("max-txn-ops: true", "max-txn-ops must be a whole number from 0 to "),
        (
            "max-concurrent-streams: 5000000000",
            "max-concurrent-streams must be a whole number from 0 to 4294",
        ),
        ("quota-backend-bytes: 12.5", "quota-backend-bytes must be a whole number"),
        ("listen-client-urls: 5", "listen-client-urls must be a string"),
        ("peer-transport-security: 5", "peer-transport-security must map keys to values"),
        ("peer-transport-security: false", "peer-transport-security must map keys to values"),
        ("log-outputs: [1]", "log-outputs must be a list of strings"),
        ("name: {a: b}", "name must be a string"),
        ("client-transport-security: {cert-file: 5}", "client-transport-security.cert-file must be a string"),
        ("discovery-config: {client: {secure: 5}}", "secure must map keys to values"),
        ("name: 2001-01-01\nmax-wals: [x]", "max-wals must be a whole number"),
        ("- 1", "the configuration file must map keys to values"),
    ],
)
def test_a_value_of_another_type_is_refused_with_its_key(text: str, error: str) -> None:
    with pytest.raises(ConfigError, match=f"^{error}"):
        parse_file(text.encode())


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("feature-gates: Foo=true", "unrecognized feature gate: Foo"),
        ("peer-transport-security:", "invalid peer-transport-security"),
    ],
)
def test_other_refusals_of_a_file(text: str, error: str) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_file(text.encode())
    assert str(caught.value) == error


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"name: [1\n", "line 1: did not find expected ',' or ']'"),
        (b"name: x\na: [1\nb: 2\n", "line 2: did not find expected ',' or ']'"),
        (b"name: 'x\n", "line 2: found unexpected end of stream"),
        (b"a: b: c\n", "mapping values are not allowed in this context"),
        (b"name: x\n\tname2: y\n", "line 2: found a tab character that violates indentation"),
        (b"name: x\0\n", "control characters are not allowed"),
        (b"snapshot-count: !!int x\n", "cannot decode !!str `x` as a !!int"),
    ],
)
def test_invalid_yaml_is_refused_in_etcds_words(data: bytes, why: str) -> None:
    with pytest.raises(ConfigError) as caught:
        parse_file(data)
    assert str(caught.value) == f"error converting YAML to JSON: yaml: {why}"


@pytest.mark.parametrize(
    "data",
    [
        b"name: a b\nsnapshot-count: 15\npre-vote: true\n",
        b"name:\ta b\t# c\nsnapshot-count: 0o17\npre-vote: y\n",
        b'{\n\t"name": "a b",\n\t"snapshot-count": 15,\n\t"pre-vote": true\n}\n',
        b"name: a b \r\nsnapshot-count: 1.5e1\r\n\r\npre-vote: On",
        b"name: a\n  b\nsnapshot-count: 017\npre-vote: yes\n---\nname: c\n",
        "\ufeffname: a b\nsnapshot-count: 0b1111\npre-vote: Y\n".encode(),
        "name: a b\nsnapshot-count: 1_5\npre-vote: ON\n".encode("utf-16"),
    ],
)
def test_a_file_in_any_form_that_etcd_reads_says_the_same(data: bytes) -> None:
    config = parse_file(data)
    assert (config.name, config.snapshot_count, config.pre_vote) == ("a b", 15, True)


def test_what_others_take_for_times_and_dates_is_text() -> None:
    config = parse_file(b"initial-cluster-token: 10:20\nname: 2001-12-14\n")
    assert (config.initial_cluster_token, config.name) == ("10:20", "2001-12-14")


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        ("name:\u00a0a\npre-vote: true".encode(), [(1, "a no-break space")]),
        ("socket-options:\n\u00a0 reuse-port: true".encode("utf-16"), [(2, "a no-break space")]),
        ("name: \u201ca\u201d".encode(), [(1, "typographic quotes")]),
        (b"socket-options:\n\treuse-port: true", [(2, "indentation with a tab")]),
        ('{\n\t"name": "a"} # \u201cb\u201d\u00a0'.encode(), []),
    ],
)
def test_what_an_editor_left_in_the_file_is_reported_with_its_line(
    data: bytes, expected: list[tuple[int, str]], capfd: pytest.CaptureFixture[str]
) -> None:
    with suppress(ConfigError):
        parse_file(data)
    logs.flush()
    lines = map(json.loads, capfd.readouterr().err.splitlines())
    assert [(line["line"], line["cause"].split(";")[0]) for line in lines if "cause" in line] == expected


def test_a_file_in_an_unknown_encoding_is_refused_with_the_line() -> None:
    with pytest.raises(ConfigError, match=r"^line 2 is not UTF-8 text"):
        parse_file("name: a\n# Größe\n".encode("cp1252"))


def test_an_invalid_url_is_reported_with_its_key() -> None:
    with pytest.raises(UrlKeyError) as caught:
        parse_file(b"listen-peer-urls: foo")
    expected = (
        "unexpected error setting up listen-peer-urls: URL scheme must be http, https, unix, or unixs: foo"
    )
    assert str(caught.value) == expected


@given(st.binary(max_size=200) | st.text("name: [{}]\n-'\"&*!%@`|>?,1 ", max_size=60).map(str.encode))
def test_no_file_breaks_the_reader(data: bytes) -> None:
    try:
        config = parse_file(data)
    except ConfigError, UrlKeyError:
        return
    assert isinstance(config, ServerConfig)
