"""A setting that etcd lacks means what its author meant, or is refused with the right form."""

import json
import re
from collections.abc import Callable
from pathlib import Path

import pytest

from pyetcd import embed
from pyetcd.config.assemble import from_settings
from pyetcd.config.checks import ConfigError, compaction_retention_bytes, prefix_quotas, validate
from pyetcd.config.config_file import parse_file
from pyetcd.config.flag_table import BY_NAME, FLAGS, ValueKind
from pyetcd.config.flags import FlagError, Settings, VariableError, add_environment, parse_arguments
from pyetcd.config.server_config import ServerConfig

Reader = Callable[[str, str], ServerConfig]

REFUSALS = (ConfigError, FlagError, VariableError)
BOTH = {b"/a/": 1000, b"/b/": 2000}


def flags(*arguments: str) -> ServerConfig:
    return from_settings(parse_arguments(arguments))


def by_flag(name: str, text: str) -> ServerConfig:
    return flags(f"--{name}", text) if not BY_NAME[name].is_bool else flags(f"--{name}={text}")


def by_variable(name: str, text: str) -> ServerConfig:
    settings = Settings()
    add_environment(settings, {BY_NAME[name].variable: text})
    return from_settings(settings)


def by_file(name: str, text: str) -> ServerConfig:
    return parse_file(json.dumps({name: text}).encode())


def by_item(name: str, text: str) -> ServerConfig:
    return parse_file(json.dumps({name: [text]}).encode())


each_way = pytest.mark.parametrize("read", [by_flag, by_variable, by_file])
each_way_of_a_list = pytest.mark.parametrize("read", [by_flag, by_variable, by_file, by_item])


def test_exactly_the_flags_that_etcd_lacks_are_ours() -> None:
    etcds = (Path(__file__).parents[2] / "scripts/reference/etcd_names/flags.txt").read_text().split()
    lacking = [flag for flag in FLAGS if flag.name not in etcds and flag.kind is not ValueKind.IGNORED]
    assert [flag for flag in FLAGS if flag.is_ours] == lacking


@each_way
@pytest.mark.parametrize(
    ("text", "size"),
    [
        ("256Mi", 256 << 20),
        ("256MiB", 256 << 20),
        ("1.5 gib", 3 << 29),
        ("1GB", 10**9),
        ("1gb", 10**9),
        ("1G", 10**9),
        ("2.01MB", 2_010_000),
        ("300000", 300_000),
        ("300000.0", 300_000),
    ],
)
def test_every_size_takes_the_same_units(read: Reader, text: str, size: int) -> None:
    assert read("memory-budget-bytes", text).memory_budget_bytes == size
    assert read("archive-max-pending-bytes", text).archive.max_pending_bytes == size
    assert prefix_quotas(read("prefix-quota", f"/a/={text}")) == {b"/a/": size}
    assert compaction_retention_bytes(read("auto-compaction-retention", text)) == size


@each_way
@pytest.mark.parametrize("text", ["256m", "0.5", "1.000", "-1", "1GBit", "Mi", "1e9", "9999999999TB"])
def test_a_doubtful_size_is_refused_with_the_form(read: Reader, text: str) -> None:
    with pytest.raises(REFUSALS, match="256Mi"):
        read("memory-budget-bytes", text)
    with pytest.raises(REFUSALS, match="256Mi"):
        prefix_quotas(read("prefix-quota", f"/a/={text}"))


def test_numbers_keep_their_meaning() -> None:
    assert flags("--memory-budget-bytes=0x1000_0000").memory_budget_bytes == 1 << 28
    config = parse_file(b"{memory-budget-bytes: 1e9, archive-interval: 5000000000, archive-retention: 0}")
    assert config.memory_budget_bytes == 10**9
    assert (config.archive.interval_seconds, config.archive.retention_seconds) == (5, 0)


def test_the_flags_of_etcd_take_no_more_than_there() -> None:
    with pytest.raises(FlagError, match="parse error"):
        flags("--quota-backend-bytes=8Gi")
    with pytest.raises(ConfigError, match="must be a whole number"):
        by_file("corrupt-check-time", "1h")
    assert flags("--cipher-suites=a", "--cipher-suites=b, c").cipher_suites == ("b", " c")


@each_way_of_a_list
@pytest.mark.parametrize(
    "text",
    ["/a/=1KB, /b/=2KB", "/a/ =1KB,/b/ = 2 KB", " /a/=1KB ,\n/b/=2KB,\r\n", '"/a/"=1KB, "/b/" = 2KB'],
)
def test_blanks_around_quotas_do_not_count(read: Reader, text: str) -> None:
    assert prefix_quotas(read("prefix-quota", text)) == BOTH


def test_repeated_flags_and_items_add_up() -> None:
    assert prefix_quotas(flags("--prefix-quota=/a/=1KB", "--prefix-quota=/b/=2KB", "--prefix-quota=")) == BOTH
    assert prefix_quotas(flags("--prefix-quota=/a/=1KB,/b/=9KB", "--prefix-quota=/b/=2KB")) == BOTH
    assert prefix_quotas(parse_file(b"prefix-quota:\n- /a/ = 1KB\n- /b/=2KB,")) == BOTH


@each_way_of_a_list
@pytest.mark.parametrize(
    ("text", "form"),
    [
        *((f"/a/=1KB{joint}/b/=2KB", "by commas") for joint in (" ", ";", "; ", "\n", "|", "")),
        ("a=1000 b=2000", "by commas"),
        *((f"/a/{joint}/b/=1KB", "several prefixes") for joint in " ;|&+:"),
        *((f"a{end}{joint}b{end}=1KB", "several prefixes") for joint in " ;|&+" for end in "/:"),
        *((f"{both}=1KB", "several prefixes") for both in ("/a|/b", "a | b", "a; b", "/(a|b)/")),
        *((f"{pattern}=1KB", "plain text") for pattern in ("^/a/", "/a/...", "/t{1..3}/")),
        *((f"/{variable}/=1KB", "not expanded") for variable in ("${TENANT}", "$(TENANT)")),
        *((f"/{variable}/=1KB", "not expanded") for variable in ("$team", "t$TEAM", "${T:-a}", "{{ .t }}")),
        *((f"{syntax}a/=1KB", "dash or the flag's name") for syntax in ("- ", "--prefix-quota=")),
        ("/{a,b}/=1KB", "such as /logs/=100MB|several prefixes"),
        ("/a/,/b/=1KB", "such as /logs/=100MB|several prefixes"),
        ('"/a/"=1KB "/b/"=2KB', "by commas"),
        ('"/a/=1KB,/b/=2KB"', "quote only the prefix"),
        ("/a/*=1KB", re.escape('write "/a/*"=SIZE')),
        ("/a/*/b/=1KB", "prefixes are literal"),
        ("'/a/'=1KB", "stray quote"),
        ("\u201c/a/\u201d=1KB", "stray quote"),
        ("/a/==1KB", "stray"),
        ("\ufeff/a/=1KB", "invisible"),
        ('""=1KB', "PREFIX=SIZE"),
        ("/a/=1,5GB", "PREFIX=SIZE"),
    ],
)
def test_a_quota_that_would_bound_nothing_is_refused(read: Reader, text: str, form: str) -> None:
    with pytest.raises(ConfigError, match=form):
        validate(read("prefix-quota", text))


@each_way_of_a_list
@pytest.mark.parametrize(
    ("written", "prefix"),
    [
        ('" /a/ "', b" /a/ "),
        ('"/a/*"', b"/a/*"),
        (r'"a=1KB, \"b\xff"', b'a=1KB, "b\xff'),
        ('"a/ b/"', b"a/ b/"),
        ('"/a/|/b/"', b"/a/|/b/"),
        ("tenant|7|", b"tenant|7|"),
        ("$SYS/", b"$SYS/"),
        ("/Outer$Inner/", b"/Outer$Inner/"),
        ('"/${a}/"', b"/${a}/"),
        ("/c++/", b"/c++/"),
        ("https://host/", b"https://host/"),
        ("/my app/", b"/my app/"),
        ("/year=2026/", b"/year=2026/"),
        ("/\u00e4\\", b"/\xc3\xa4\\"),
    ],
)
def test_any_prefix_can_be_written(read: Reader, written: str, prefix: bytes) -> None:
    assert prefix_quotas(read("prefix-quota", f"{written}=1KB,/b/=2KB")) == {prefix: 1000, b"/b/": 2000}


def test_an_item_with_one_quota_may_have_a_comma_in_its_prefix() -> None:
    assert prefix_quotas(by_item("prefix-quota", "/a,b/=1KB")) == {b"/a,b/": 1000}


@pytest.mark.parametrize(
    ("text", "form"),
    [
        ("prefix-quota: {/a/: 1KB}", "PREFIX=SIZE"),
        ("prefix-quota:\n- /a/: 1KB", "PREFIX=SIZE"),
        ("prefix-quota: [/a/=1KB]\nprefix-quota: [/b/=2KB]", "one list"),
        ("password-cache-ttl: 300", "as in 300s"),
        ("archive-retention: 604800", "as in 604800s"),
        ("archive: off", "not a string"),
    ],
)
def test_a_misleading_file_is_refused_with_the_form(text: str, form: str) -> None:
    with pytest.raises(ConfigError, match=form):
        parse_file(text.encode())


@each_way
def test_a_duration_takes_days(read: Reader) -> None:
    assert read("archive-retention", "7d12h").archive.retention_seconds == 180 * 3600


def test_the_file_takes_durations_as_the_flag_does() -> None:
    assert parse_file(b"archive-retention: 48h").archive.retention_seconds == 48 * 3600


@each_way
@pytest.mark.parametrize(
    ("name", "text", "form"),
    [
        ("archive-retention", "1w", "7d"),
        ("archive-interval", "10", "30s"),
        ("password-cache-ttl", "-1s", "0s for no cache"),
        ("disk-stall-limit", "0s", "at least 1s"),
        ("autopilot", "yes", "true or false"),
        ("auto-defrag-free-percent", "30%", "without a unit"),
        ("max-requests-per-user", "100/s", "without a unit"),
        *(
            ("archive", text, "a directory")
            for text in ("false", "stdout", "--autopilot", "~/archive", "s3:/bucket", "az:/a", "gs:/a")
        ),
        *(("audit-log-path", text, "a file") for text in ("true", "-", "STDOUT")),
    ],
)
def test_another_value_is_refused_with_the_form(read: Reader, name: str, text: str, form: str) -> None:
    with pytest.raises(REFUSALS, match=form):
        validate(read(name, text))


def test_a_path_may_resemble_a_refused_one() -> None:
    for place in ("./false", "offsite", "s3://bucket/prefix"):
        validate(flags("--archive", place, "--audit-log-path=notes.log"))


@pytest.mark.parametrize("text", ['{"max_size": 5}', '{"maxsize": "5MB"}', '{"maxbackups": -1}'])
def test_the_audit_logs_rotation_skips_nothing(text: str) -> None:
    validate(flags("--audit-log-path=audit.log", '--audit-log-rotation-config-json={"MaxSize": 5}'))
    with pytest.raises(ConfigError, match="in megabytes"):
        validate(flags("--audit-log-path=audit.log", "--audit-log-rotation-config-json", text))


def test_keyword_arguments_take_lists_and_sizes(tmp_path: Path) -> None:
    member = embed.Member(tmp_path, prefix_quota=["/a/=1KB", "/b/=2KB"], memory_budget_bytes=64e6)
    config = flags(*member._arguments())
    assert (prefix_quotas(config), config.memory_budget_bytes) == (BOTH, 64_000_000)


def test_false_is_no_name_for_an_archive(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="empty for none"):
        validate(flags(*embed.Member(tmp_path, archive=False)._arguments()))
