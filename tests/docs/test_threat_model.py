"""Every promise of docs/security.md has tests in threat_model.toml. Those about the sources are here."""

from __future__ import annotations

import re
import tomllib
from collections import Counter
from collections.abc import Collection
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


def unpaired(promises: Collection[str], beginnings: Collection[str]) -> list[str]:
    """Return the promises and the beginnings that do not have exactly one of the other kind."""
    pairs = [(promise, words) for promise in promises for words in beginnings if promise.startswith(words)]
    counts = Counter(text for pair in pairs for text in set(pair))
    return [text for text in (*promises, *beginnings) if counts[text] != 1]


def exists(test: str) -> bool:
    file, name = test.split("::")
    return (ROOT / file).exists() and f"def {name}(" in (ROOT / file).read_text()


def test_every_promise_has_tests_that_exist() -> None:
    assert unpaired(promises(PAGE), TESTS_BY_PROMISE) == []
    for beginning, tests in TESTS_BY_PROMISE.items():
        assert tests, beginning
        assert [test for test in tests if not exists(test)] == []


def test_promises_in_every_form_and_tests_that_are_gone_are_found() -> None:
    page = "\n## Protections\n\n### Part\n\nProse.\n\n- Short.\n- Two\n  lines.\n\n## Next\n\nMore."
    assert promises(page) == ["Prose.", "Short.", "Two lines."]
    assert not exists("tests/test_imports.py::test_every")
    assert not exists("tests/gone.py::test_moved")


def test_a_promise_is_paired_by_its_first_words_and_not_by_its_position() -> None:
    assert unpaired(["One is so.", "Two is so."], ["Two", "One"]) == []
    assert unpaired(["One is so.", "Three is so."], ["One", "Two"]) == ["Three is so.", "Two"]
    assert unpaired(["One is so.", "One is not."], ["One"]) == ["One"]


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
