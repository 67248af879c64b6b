"""`--config-file`: YAML (or JSON) with the flags' names as keys, read as etcd reads it.

With a file, flags and environment variables are ignored. Values are typed as in JSON: a number is not a
string, a duration is a whole number of nanoseconds, and a list of URLs is one comma-separated string. Keys
are case-insensitive, and null means unset. Unknown keys are skipped; those at the top level are logged,
because they may be typos. A protection of TLS is never ignored: the start is refused.

The settings that etcd lacks also take a string in the form of their flag, such as `256Mi` or `10s`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from pyetcd.base import logs
from pyetcd.base.gotext import GoValueError
from pyetcd.config import quotas
from pyetcd.config.assemble import finished, with_fields
from pyetcd.config.checks import ConfigError
from pyetcd.config.features import FeatureError, FeatureGates
from pyetcd.config.flag_table import BY_NAME, FLAGS, Flag, ValueKind
from pyetcd.config.flags import Settings, UrlKeyError, read_value
from pyetcd.config.go_yaml import NotYaml, load, top_level_keys
from pyetcd.config.origins import parse_origins
from pyetcd.config.protections import PROTECTIONS, lacking
from pyetcd.config.server_config import DEFAULT_INITIAL_CLUSTER, ServerConfig
from pyetcd.net.urls import UrlError, parse_urls

_log = logs.get("embed")

_NANOSECONDS_MIN: Final = 10_000_000  # a smaller number was meant as seconds or milliseconds

_RANGES: Final = {
    ValueKind.INT: (-(2**63), 2**63 - 1),
    ValueKind.DURATION: (-(2**63), 2**63 - 1),
    ValueKind.UINT: (0, 2**64 - 1),
    ValueKind.MILLISECONDS: (0, 2**64 - 1),
    ValueKind.UINT32: (0, 2**32 - 1),
}

_SECURITY: Final = (
    ("cert-file", "cert_file", ValueKind.STRING),
    ("key-file", "key_file", ValueKind.STRING),
    ("client-cert-file", "client_cert_file", ValueKind.STRING),
    ("client-key-file", "client_key_file", ValueKind.STRING),
    ("client-cert-auth", "client_cert_auth", ValueKind.BOOL),
    ("trusted-ca-file", "trusted_ca_file", ValueKind.STRING),
    ("auto-tls", "auto_tls", ValueKind.BOOL),
    ("allowed-cn", "allowed_cns", ValueKind.STRINGS),
    ("allowed-hostname", "allowed_hostnames", ValueKind.STRINGS),
    ("skip-client-san-verification", "skip_client_san_verify", ValueKind.BOOL),
)
# The path of each nested key, its field and its kind.
_NESTED: Final = (
    *(
        (f"{side}-transport-security.{key}", f"{side}_tls.{field}", kind)
        for side in ("client", "peer")
        for key, field, kind in _SECURITY
    ),
    *(
        (f"discovery-config.{key}", f"discovery.{field}", kind)
        for key, field, kind in (
            ("token", "token", ValueKind.STRING),
            ("client.endpoints", "endpoints", ValueKind.STRINGS),
            ("client.request-timeout", "request_timeout_seconds", ValueKind.DURATION),
            ("client.dial-timeout", "dial_timeout_seconds", ValueKind.DURATION),
            ("client.keepalive-time", "keepalive_time_seconds", ValueKind.DURATION),
            ("client.keepalive-timeout", "keepalive_timeout_seconds", ValueKind.DURATION),
            ("client.secure.cert", "cert", ValueKind.STRING),
            ("client.secure.key", "key", ValueKind.STRING),
            ("client.secure.cacert", "cacert", ValueKind.STRING),
            ("client.secure.insecure-transport", "insecure_transport", ValueKind.BOOL),
            ("client.secure.insecure-skip-tls-verify", "insecure_skip_tls_verify", ValueKind.BOOL),
            ("client.auth.username", "user", ValueKind.STRING),
            ("client.auth.password", "password", ValueKind.STRING),
        )
    ),
    ("socket-options.reuse-port", "socket_reuse_port", ValueKind.BOOL),
    ("socket-options.reuse-address", "socket_reuse_address", ValueKind.BOOL),
)

# What editors and web pages leave in a file, as (pattern for a line, cause). YAML may take the first group as
# part of a key or value without complaint. The second group is reported only if parsing fails.
_MISLEADING: Final = (
    (r"[^#]*\u00a0", "a no-break space; replace it with an ordinary space"),
    (r"[^#]*[\u2018\u201c\u201d]", "typographic quotes; replace them with straight quotes"),
)
_UNREADABLE: Final = ((r" *\t", "indentation with a tab; indent YAML with spaces"),)


class _Table:
    """A mapping from the file with case-insensitive keys. It records which keys were read."""

    def __init__(self, value: object, name: str) -> None:
        if not isinstance(value, dict):
            raise ConfigError(f"{name} must map keys to values")
        self.keys = {str(key): item for key, item in value.items()}
        self._folded = {key.lower(): key for key in self.keys}
        self._asked: set[str] = set()

    def take(self, path: str) -> object:
        """Return the value of a key, or of a path with dots. It is None if it is absent or null."""
        key, _, rest = path.partition(".")
        name = self._folded.get(key)
        if name is None:
            return None
        self._asked.add(name)
        value = self.keys[name]
        return _Table(value, key).take(rest) if rest and value is not None else value

    def unknown(self) -> list[str]:
        return sorted(set(self.keys) - self._asked)


def nested_keys() -> dict[str, str]:
    """Map each field with a nested key to its key path. The reference docs use this."""
    return {field: path for path, field, _ in _NESTED}


def parse_file(data: bytes) -> ServerConfig:
    """Return the file's configuration, not yet validated. Raise ConfigError or UrlKeyError."""
    try:
        text = data.decode(json.detect_encoding(data))
        document: object = load(text)
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ConfigError(
            f"line {line} is not {error.encoding.upper()} text; save the file as UTF-8"
        ) from None
    except NotYaml as error:
        _warn_of_editor_marks(text, (*_MISLEADING, *_UNREADABLE))
        raise ConfigError(f"error converting YAML to JSON: {error}") from None
    _warn_of_editor_marks(text, _MISLEADING)
    if document is None:
        return ServerConfig()
    table = _Table(document, "the configuration file")
    fields = _flags_of(table)
    if "prefix_quota" in fields and [key.lower() for key in top_level_keys(text)].count("prefix-quota") > 1:
        raise ConfigError("prefix-quota is set twice: write one list, such as [/a/=1MB, /b/=2MB]")
    explicit = set(table.keys)
    for path, field, kind in _NESTED:
        if (value := table.take(path)) is not None:
            fields[field] = _typed(value, kind, path)
    if "peer-transport-security" in table.keys and table.take("peer-transport-security") is None:
        raise ConfigError("invalid peer-transport-security")
    explicit.update(f"peer-{name}" for name in _security(table, "peer"))
    unknown = table.unknown()
    if unknown:
        _log.warn("ignored keys of the configuration file that are not known", {"keys": unknown})
    fields["explicit"] = frozenset(explicit)
    config = _settled(with_fields(ServerConfig(), fields))
    _check_nothing_lacks(config, _skipped_security(table) | {key.lower(): table.keys[key] for key in unknown})
    return config


def check_ignored_settings(config: ServerConfig, settings: Settings, variables: Mapping[str, str]) -> None:
    """Raise ConfigError if a flag or a variable asks for a protection that the file's `config` lacks."""
    ignored: dict[str, object] = dict(settings.values)
    for flag in (BY_NAME[name] for name in PROTECTIONS):
        if text := variables.get(flag.variable):
            try:
                ignored.setdefault(flag.name, read_value(flag, text, None))
            except GoValueError:
                ignored.setdefault(flag.name, text)
    _check_nothing_lacks(config, ignored)


def _check_nothing_lacks(config: ServerConfig, ignored: Mapping[str, object]) -> None:
    name = lacking(config, ignored)
    if not name:
        return
    flag = BY_NAME[name]
    key = name if flag.in_file else nested_keys().get(flag.field)
    remedy = f"set {key} in that file" if key else "use flags or variables instead of that file"
    raise ConfigError(
        f"{name} has no effect where it is set, because of --config-file: {remedy}, or remove it"
    )


def _warn_of_editor_marks(text: str, marks: tuple[tuple[str, str], ...]) -> None:
    """Log the first line that has each of these marks. The parser's own errors do not name them."""
    lines = text.splitlines()
    for pattern, cause in marks:
        number = next((number for number, line in enumerate(lines, 1) if re.match(pattern, line)), 0)
        if number:
            _log.warn("found a likely mistake in the configuration file", {"line": number, "cause": cause})


def _settled(config: ServerConfig) -> ServerConfig:
    discovers = bool(config.discovery.srv or config.discovery.endpoints)
    if discovers and config.initial_cluster == DEFAULT_INITIAL_CLUSTER:
        config = replace(config, initial_cluster="")
    if config.initial_cluster_state == "":
        config = replace(config, initial_cluster_state="new")
    if config.self_signed_cert_validity_years == 0:
        config = replace(config, self_signed_cert_validity_years=1)
    return finished(config)


def _flags_of(table: _Table) -> dict[str, object]:
    fields: dict[str, object] = {}
    for flag in FLAGS:
        value = table.take(flag.name) if flag.in_file else None
        if value is None:
            continue
        if flag.is_ours:
            fields[flag.field] = _read_ours(flag, value)
        elif flag.kind in (ValueKind.URLS, ValueKind.ORIGINS, ValueKind.FEATURES):
            if _typed(value, ValueKind.STRING, flag.name):
                fields[flag.field] = _read_list(flag.name, flag.kind, str(value))
        elif flag.name == "host-whitelist":
            if _typed(value, ValueKind.STRING, flag.name):
                fields[flag.field] = tuple(sorted(set(str(value).split(","))))
        else:
            typed = _typed(value, flag.kind, flag.name)
            if flag.field:
                fields[flag.field] = typed
    return fields


def _read_ours(flag: Flag, value: object) -> object:
    """Read the value of a setting that etcd lacks. Raise ConfigError with the right form."""
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    text = str(value)
    try:
        if flag.kind is ValueKind.QUOTAS:
            return quotas.from_file(value)
        if flag.kind is ValueKind.STRING and not isinstance(value, str):
            raise GoValueError("not a string")
        if flag.kind is ValueKind.DURATION and type(value) is int:
            if 0 < value < _NANOSECONDS_MIN:
                raise GoValueError(f"a number counts nanoseconds, so add a unit, as in {value}s")
            text += "ns"
        return read_value(flag, text, None)
    except GoValueError as error:
        raise ConfigError(f"invalid value {logs.quote(str(value))} for {flag.name}: {error}") from None


def _read_list(name: str, kind: ValueKind, text: str) -> object:
    if kind is ValueKind.FEATURES:
        try:
            return FeatureGates().with_text(text)
        except FeatureError as error:
            raise ConfigError(str(error)) from None
    try:
        if kind is ValueKind.URLS:
            return parse_urls(text.split(","))
        return parse_origins(text)
    except UrlError as error:
        raise UrlKeyError(f"unexpected error setting up {name}: {error}") from None


def _security(table: _Table, side: str) -> dict[str, object]:
    """Return the TLS settings of the side `client` or `peer`, as the file spells them."""
    key = f"{side}-transport-security"
    return _Table(table.take(key) or {}, key).keys


def _skipped_security(table: _Table) -> dict[str, object]:
    """Return the values of the unknown keys among the TLS settings, by the flags that they may mean."""
    known = {key for key, _, _ in _SECURITY}
    return {
        flag: value
        for side in ("client", "peer")
        for name, value in _security(table, side).items()
        if name.lower() not in known
        for flag in (name.lower(), f"{side}-{name.lower()}")
    }


def _typed(value: object, kind: ValueKind, key: str) -> object:
    """Return `value` for a field of this kind, or raise ConfigError if etcd would refuse it."""
    if kind in _RANGES:
        low, high = _RANGES[kind]
        number = int(value) if isinstance(value, float) and value.is_integer() else value
        if type(number) is int and low <= number <= high:
            return number / 1e9 if kind is ValueKind.DURATION else number
        form = f"a whole number from {low} to {high}"
        if kind is ValueKind.DURATION:
            form = "a whole number of nanoseconds"
    elif kind in (ValueKind.STRINGS, ValueKind.UNIQUE):
        if isinstance(value, list) and all(isinstance(item, str) for item in value):
            return tuple(value)
        form = "a list of strings"
    elif isinstance(value, bool if kind is ValueKind.BOOL else str):
        return value
    else:
        form = "true or false" if kind is ValueKind.BOOL else "a string"
    raise ConfigError(f"{key} must be {form}")
