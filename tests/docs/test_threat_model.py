"""Every promise of docs/security.md names tests that exist. Those about the sources are tested here."""

from __future__ import annotations

import re
from pathlib import Path

from pyetcd.config.server_config import ServerConfig

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs" / "security.md").read_text()
NAMED_TEST = re.compile(r"`(tests/[\w/]+\.py)::(test_\w+)`")
PARSERS = ("server/http2/*.rs", "server/incoming/*.rs", "grpc.rs", "x509/*.rs", "pem.rs")


def promises_without_a_test(page: str) -> list[str]:
    """Each paragraph and each list item under "Protections" is a promise."""
    section = page.split("\n## Protections\n")[1].split("\n## ")[0]
    parts = (part.strip() for part in re.split(r"\n\n|\n- ", section))
    return [part for part in parts if part and not part.startswith("#") and not NAMED_TEST.search(part)]


def missing_tests(page: str) -> list[str]:
    return [
        name
        for file, name in NAMED_TEST.findall(page)
        if not (ROOT / file).exists() or f"\ndef {name}(" not in (ROOT / file).read_text()
    ]


def test_every_promise_names_a_test_that_exists() -> None:
    assert promises_without_a_test(PAGE) == []
    assert missing_tests(PAGE) == []
    assert len(NAMED_TEST.findall(PAGE)) == PAGE.count("::"), "a name is malformed"


def test_a_promise_without_a_test_and_a_test_that_is_gone_are_found() -> None:
    page = (
        "\n## Protections\n\n### Part\n\nProse.\n\n- Bare.\n- Renamed.\n  `tests/test_rooms.py::test_every`\n"
        "- Moved. `tests/gone.py::test_moved`\n\n## Next\n\nMore."
    )
    assert promises_without_a_test(page) == ["Prose.", "- Bare."]
    assert missing_tests(page) == ["test_every", "test_moved"]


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
