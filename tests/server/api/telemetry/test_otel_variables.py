"""Tracing works with whatever OpenTelemetry's specification allows in its variables."""

from __future__ import annotations

import os
import time
from contextlib import closing
from pathlib import Path

import grpc
import pytest
from opentelemetry.sdk import environment_variables

from pyetcd.base import logs
from pyetcd.config.checks import TracingUnavailable
from pyetcd.config.server_config import TracingConfig
from pyetcd.server.api.telemetry.otel_tls import tls_of
from pyetcd.server.api.telemetry.otel_variables import translated
from pyetcd.server.api.telemetry.tracing import RATE_MAX, Tracing
from tests.interop.collector import Collector
from tests.support.certificates import Authority

OTLP = "OTEL_EXPORTER_OTLP_"
CLIENT = {OTLP + "CLIENT_CERTIFICATE": "member.pem", OTLP + "CLIENT_KEY": "member.key"}
NAMES = [name for name in vars(environment_variables) if name.startswith("OTEL_") and "PYTHON" not in name]
NAMES = [name for name in NAMES if not name.endswith(("_CERTIFICATE", "_CLIENT_KEY"))]  # those must be files


def tracing_to(address: str) -> Tracing:
    config = TracingConfig(enabled=True, address=address, sampling_rate_per_million=RATE_MAX)
    return Tracing(config, time.time, lambda log: log())


@pytest.mark.parametrize(
    "variables",
    [
        *(dict.fromkeys(NAMES, value) for value in ("", "0", "-1", "none", "GZIP", "2147483647", "10s")),
        {"OTEL_BSP_MAX_QUEUE_SIZE": "100"},
        {"OTEL_BSP_MAX_EXPORT_BATCH_SIZE": "5000"},
    ],
)
def test_a_span_arrives(variables: dict[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    before = dict(os.environ)
    with closing(Collector()) as collector:
        with closing(tracing_to(collector.address)) as tracing:
            tracing.end(tracing.begin("/KV/Put", None, 0.0), 0, "")
        assert [span.name for span in collector.seen()] == ["KV/Put"]
    assert os.environ == before


@pytest.mark.parametrize(
    "files",
    [
        {OTLP + "CERTIFICATE": "ca.pem"},
        {OTLP + "TRACES_CERTIFICATE": "ca.pem", OTLP + "CERTIFICATE": "other/ca.pem"},
        {OTLP + "TRACES_CERTIFICATE": "ca.pem", **CLIENT},
        {"SSL_CERT_FILE": "ca.pem", **CLIENT},
        {
            "SSL_CERT_FILE": "ca.pem",
            OTLP + "TRACES_CLIENT_CERTIFICATE": "member.pem",
            OTLP + "TRACES_CLIENT_KEY": "member.key",
        },
    ],
)
def test_an_authority_or_a_client_certificate_turns_tls_on(
    files: dict[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority(tmp_path)
    Authority(tmp_path / "other")
    authority.issue("member")
    certificate, key = authority.issue("collector", ["127.0.0.1"])
    monkeypatch.setenv(OTLP + "INSECURE", "true")  # etcd ignores it
    for name, file in files.items():
        monkeypatch.setenv(name, str(tmp_path / file))
    tls = grpc.ssl_server_credentials(
        [(key.read_bytes(), certificate.read_bytes())],
        authority.ca.read_bytes(),
        require_client_auth="member.key" in files.values(),
    )
    with closing(Collector(tls)) as collector:
        with closing(tracing_to(collector.address)) as tracing:
            tracing.end(tracing.begin("/KV/Put", None, 0.0), 0, "")
        assert [span.name for span in collector.seen()] == ["KV/Put"]


@pytest.mark.parametrize(
    "files",
    [
        {OTLP + "CERTIFICATE": "missing"},
        {OTLP + "CERTIFICATE": "member.key"},
        {OTLP + "TRACES_CERTIFICATE": "missing", OTLP + "CERTIFICATE": "ca.pem"},
        {OTLP + "CLIENT_CERTIFICATE": "member.pem", OTLP + "CERTIFICATE": "ca.pem"},
        {OTLP + "CLIENT_CERTIFICATE": "ca.pem", OTLP + "CLIENT_KEY": "member.key"},
    ],
)
def test_unusable_files_are_refused_with_their_variable(
    files: dict[str, str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    Authority(tmp_path).issue("member")
    for name, file in files.items():
        monkeypatch.setenv(name, str(tmp_path / file))
    with closing(Collector()) as collector, pytest.raises(TracingUnavailable, match=next(iter(files))):
        tracing_to(collector.address)


def test_a_wish_for_tls_without_files_is_obeyed() -> None:
    assert tls_of({OTLP + "INSECURE": "False"}) is not None
    assert tls_of({OTLP + "INSECURE": "false", OTLP + "TRACES_INSECURE": "true"}) is None


def test_a_malformed_header_is_reported_without_its_text(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv(OTLP + "HEADERS", "Authorization: Bearer hush")
    with closing(Collector()) as collector:
        tracing_to(collector.address).close()
    logs.flush()
    logged = capfd.readouterr().err
    assert "Header format invalid" in logged
    assert "hush" not in logged


def test_the_variable_for_traces_wins_unless_it_is_empty() -> None:
    general = {OTLP + "COMPRESSION": "gzip"}
    assert translated(general | {OTLP + "TRACES_COMPRESSION": "none"}) == {}
    assert translated(general | {OTLP + "TRACES_COMPRESSION": ""}) == general


def test_a_timeout_is_given_in_milliseconds() -> None:
    assert translated({OTLP + "TRACES_TIMEOUT": "2500"}) == {OTLP + "TIMEOUT": "2.5"}


def test_a_malformed_address_is_refused_with_its_flag() -> None:
    with pytest.raises(TracingUnavailable, match="--distributed-tracing-address"):
        tracing_to("http://[::1")
