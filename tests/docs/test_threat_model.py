"""Every promise of docs/security.md has tests in threat_model.toml. Those about the sources are here."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

from pyetcd.config.server_config import ServerConfig

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs" / "security.md").read_text()
TESTS_BY_PROMISE = tomllib.loads(Path(__file__).with_name("threat_model.toml").read_text())
PARSERS = ("server/http2/*.rs", "server/incoming/*.rs", "grpc.rs", "x509/*.rs", "pem.rs")


def promises(page: str) -> list[str]:
    """Return each paragraph and each list item under "Protections"."""
    section = page.split("\n## Protections\n")[1].split("\n## ")[0]
    parts = (" ".join(part.split()) for part in re.split(r"\n+- |\n\n", section))
    return [part for part in parts if part and not part.startswith("#")]


def exists(test: str) -> bool:
    file, name = test.split("::")
    return (ROOT / file).exists() and f"\ndef {name}(" in (ROOT / file).read_text()


def test_every_promise_has_tests_that_exist() -> None:
    for promise, tests in zip(promises(PAGE), TESTS_BY_PROMISE.values(), strict=True):
        assert tests, promise
        assert [test for test in tests if not exists(test)] == []


def test_promises_in_every_form_and_tests_that_are_gone_are_found() -> None:
    page = "\n## Protections\n\n### Part\n\nProse.\n\n- Short.\n- Two\n  lines.\n\n## Next\n\nMore."
    assert promises(page) == ["Prose.", "Short.", "Two lines."]
    assert not exists("tests/test_rooms.py::test_every")
    assert not exists("tests/gone.py::test_moved")


def test_our_parsers_of_network_bytes_are_safe_rust() -> None:
    for pattern in PARSERS:
        sources = list((ROOT / "native" / "src").glob(pattern))
        assert sources, pattern
        assert [source for source in sources if re.search(r"\bunsafe\b", source.read_text())] == []


def test_the_defaults_are_those_of_the_page() -> None:
    config = ServerConfig()
    assert (config.tls_min_version, config.bcrypt_cost) == ("TLS1.2", 10)
    assert (config.auth_token, config.auth_token_ttl_seconds) == ("simple", 300)
    on = {
        "client TLS": not config.client_tls.is_empty,
        "peer TLS": not config.peer_tls.is_empty,
        "password cache": config.password_cache_ttl_seconds,
        "rate limits": config.max_requests_per_user or config.max_requests_per_connection,
        "autopilot": config.autopilot,
        "audit log": config.audit.path,
        "debug pages": config.enable_pprof or config.logging.level == "debug",
        "strict reconfiguration": config.strict_reconfig_check,
        "check at a start": config.feature("InitialCorruptCheck"),
        "check after a compaction": config.feature("CompactHashCheck"),
        "periodic check": config.corrupt_check_time_seconds,
    }
    assert [name for name, value in on.items() if value] == [
        "strict reconfiguration",
        "check at a start",
        "check after a compaction",
        "periodic check",
    ]
