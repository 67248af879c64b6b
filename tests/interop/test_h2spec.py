"""A member passes h2spec, the conformance suite for HTTP/2, in its strict mode."""

from __future__ import annotations

import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from tests.go_programs import go_program
from tests.interop.servers import Etcd
from tests.interop.tls_servers import TlsServer

BUILD_SECONDS = 900
# One case is skipped: it needs a server that announces a limit on streams.
SUMMARY = "146 tests, 145 passed, 1 skipped, 0 failed"


@pytest.mark.timeout(BUILD_SECONDS)
@pytest.mark.parametrize("secure", [False, True], ids=["plain", "tls"])
def test_every_case_passes(tmp_path: Path, secure: bool) -> None:
    command = [str(go_program("h2spec")), "--strict", "--path=/version", "--timeout=10", "--host=127.0.0.1"]
    with closing(TlsServer(None, tmp_path, auto_tls=True) if secure else Etcd(tmp_path)) as server:
        command += [f"--port={server.port}", *(["--tls", "--insecure"] if secure else [])]
        told = subprocess.run(command, capture_output=True, text=True, timeout=120).stdout
    assert SUMMARY in told, told[told.find("Failures:") :]
