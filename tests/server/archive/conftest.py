"""A server for each kind of bucket, and a location on it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pyetcd.server.archive import buckets
from tests.server.archive.bucket_servers import SERVERS, BucketServer, Scripted, use_only


@pytest.fixture(scope="module", params=["seaweedfs", "azurite", "google"])
def cloud(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[BucketServer]:
    with (
        SERVERS[request.param](tmp_path_factory.mktemp("bucket")) as server,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setattr(buckets, "FIRST_TIMEOUT", buckets.REQUEST_TIMEOUT)  # a busy server is not a silent one
        yield server


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Scripted]:
    with Scripted() as started:
        use_only(monkeypatch, started.url)
        yield started
