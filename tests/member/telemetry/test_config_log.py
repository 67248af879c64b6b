"""Sizes above etcd's recommendations are logged at start-up, with etcd's field names."""

from __future__ import annotations

import json

import pytest

from pyetcd.base import logs
from pyetcd.base.logs.sinks import DescriptorSink
from pyetcd.config.server_config import ServerConfig
from pyetcd.member.bootstrap.config_log import log_start


@pytest.mark.parametrize(
    ("config", "warnings"),
    [
        (ServerConfig(max_request_bytes=10 << 20, quota_backend_bytes=8 << 30), {}),
        (
            ServerConfig(max_request_bytes=(10 << 20) + 1, quota_backend_bytes=9 << 30),
            {"exceeded recommended request limit": "10 MB", "quota exceeds the maximum value": "8.6 GB"},
        ),
    ],
)
def test_a_size_above_the_recommendation_logs_a_warning(
    capfd: pytest.CaptureFixture[str], config: ServerConfig, warnings: dict[str, str]
) -> None:
    logs.setup("warn", "json", [DescriptorSink(2)])
    log_start(config, member_initialized=True, initial=None, local_address=None)
    lines = [json.loads(line) for line in capfd.readouterr().err.splitlines()]
    told = {line["msg"]: line.get("recommended-request-size") or line["quota-maximum-size"] for line in lines}
    assert told == warnings


def test_prefix_quotas_are_logged_as_they_were_understood(capfd: pytest.CaptureFixture[str]) -> None:
    log_start(
        ServerConfig(prefix_quota=("/a/ = 1Ki", r'"/b \xff"=50%')),
        member_initialized=True,
        initial=None,
        local_address=None,
    )
    lines = [json.loads(line) for line in capfd.readouterr().err.splitlines()]
    told = {line["prefix"]: line["quota-size-bytes"] for line in lines if "prefix" in line}
    assert told == {"/a/": 1024, r"/b \xff": 1 << 30}
