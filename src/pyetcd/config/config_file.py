"""`--config-file`: YAML (or JSON) with the flags' names as keys, read as etcd reads it.

With a file, flags and environment variables are ignored. Values are typed as in JSON: a number is not a
string, a duration is a whole number of nanoseconds, and a list of URLs is one comma-separated string. Keys
are case-insensitive, and null means unset. Unknown keys are skipped; those at the top level are logged,
because they may be typos. Errors have the wording of etcd's JSON decoder, which names the key and Go type.
Unlike in etcd, a protection of TLS is never ignored: the start is refused instead.

The settings that etcd lacks also take a string in the form of their flag, such as `256Mi` or `10s`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from pyetcd import logs
from pyetcd.config import quotas
from pyetcd.config._protections import PROTECTIONS, lacking
from pyetcd.config.assemble import finished, with_fields
from pyetcd.config.checks import ConfigError
from pyetcd.config.features import FeatureError, FeatureGates
from pyetcd.config.flag_table import BY_NAME, FLAGS, Flag, ValueKind
from pyetcd.config.flags import Settings, UrlKeyError, parse_unique_urls, read_value
from pyetcd.config.go_yaml import NotYaml, load, top_level_keys
from pyetcd.config.server_config import DEFAULT_INITIAL_CLUSTER, ServerConfig
from pyetcd.logs.gotext import GoValueError
from pyetcd.net.urls import UrlError, parse_urls

_log = logs.get("embed")

_NANOSECONDS_MIN: Final = 10_000_000  # a smaller number was meant as seconds or milliseconds

_GO_TYPES: Final = {
    ValueKind.STRING: "string",
    ValueKind.BOOL: "bool",
    ValueKind.INT: "int",
    ValueKind.UINT: "uint",
    ValueKind.UINT32: "uint32",
    ValueKind.MILLISECONDS: "uint",
    ValueKind.DURATION: "time.Duration",
    ValueKind.URLS: "string",
    ValueKind.ORIGINS: "string",
    ValueKind.STRINGS: "[]string",
    ValueKind.UNIQUE: "[]string",
    ValueKind.FEATURES: "string",
    ValueKind.CHOICE: "string",
    ValueKind.CHOICES: "string",
}
# Flags whose type differs from that of etcd's struct field.
_GO_TYPE_OF: Final = {
    "snapshot-count": "uint64",
    "snapshot-catchup-entries": "uint64",
    "quota-backend-bytes": "int64",
    "host-whitelist": "string",
}
_RANGES: Final = {
    "int": (-(2**63), 2**63 - 1),
    "int64": (-(2**63), 2**63 - 1),
    "time.Duration": (-(2**63), 2**63 - 1),
    "uint": (0, 2**64 - 1),
    "uint64": (0, 2**64 - 1),
    "uint32": (0, 2**32 - 1),
}

# (key, field of the part, Go type)
_SECURITY: Final = (
    ("cert-file", "cert_file", "string"),
    ("key-file", "key_file", "string"),
    ("client-cert-file", "client_cert_file", "string"),
    ("client-key-file", "client_key_file", "string"),
    ("client-cert-auth", "client_cert_auth", "bool"),
    ("trusted-ca-file", "trusted_ca_file", "string"),
    ("auto-tls", "auto_tls", "bool"),
    ("allowed-cn", "allowed_cns", "[]string"),
    ("allowed-hostname", "allowed_hostnames", "[]string"),
    ("skip-client-san-verification", "skip_client_san_verify", "bool"),
)
_DISCOVERY_CLIENT: Final = (
    ("endpoints", "endpoints", "[]string"),
    ("request-timeout", "request_timeout_seconds", "time.Duration"),
    ("dial-timeout", "dial_timeout_seconds", "time.Duration"),
    ("keepalive-time", "keepalive_time_seconds", "time.Duration"),
    ("keepalive-timeout", "keepalive_timeout_seconds", "time.Duration"),
)
_DISCOVERY_SECURE: Final = (
    ("cert", "cert", "string"),
    ("key", "key", "string"),
    ("cacert", "cacert", "string"),
    ("insecure-transport", "insecure_transport", "bool"),
    ("insecure-skip-tls-verify", "insecure_skip_tls_verify", "bool"),
)
_DISCOVERY_AUTH: Final = (("username", "user", "string"), ("password", "password", "string"))
_SOCKETS: Final = (
    ("reuse-port", "socket_reuse_port", "bool"),
    ("reuse-address", "socket_reuse_address", "bool"),
)
_DECODING: Final = "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal "

# What editors and web pages leave in a file, as (pattern for a line, cause). YAML may take the first group as
# part of a key or value without complaint. The second group is reported only if parsing fails.
_MISLEADING: Final = (
    (r"[^#]*\u00a0", "a no-break space; replace it with an ordinary space"),
    (r"[^#]*[\u2018\u201c\u201d]", "typographic quotes; replace them with straight quotes"),
)
_UNREADABLE: Final = (
    (r" *\t", "indentation with a tab; indent YAML with spaces"),
    (r".*[\x00\ufffd]", "an unsupported encoding; save the file as UTF-8"),
)


class _Table:
    """A mapping from the file with case-insensitive keys. It records which keys were read."""

    def __init__(self, value: object, where: str, go_type: str) -> None:
        if not isinstance(value, dict):
            into = (
                f"Go value of type {go_type}" if where == "" else f"Go struct field {where} of type {go_type}"
            )
            raise ConfigError(f"{_DECODING}{_json_kind(value)} into {into}")
        self.keys = {str(key): item for key, item in value.items()}
        self._folded = {key.lower(): key for key in self.keys}
        self._asked: set[str] = set()

    def take(self, key: str) -> object:
        """The value of a key, None when it is absent or null."""
        name = self._folded.get(key)
        if name is None:
            return None
        self._asked.add(name)
        return self.keys[name]

    def unknown(self) -> list[str]:
        return sorted(set(self.keys) - self._asked)


def nested_keys() -> dict[str, str]:
    """Map each field with a nested key to its key path. The reference docs use this."""
    tables = (
        ("client-transport-security", "client_tls.", _SECURITY),
        ("peer-transport-security", "peer_tls.", _SECURITY),
        ("discovery-config", "discovery.", (("token", "token", "string"),)),
        ("discovery-config.client", "discovery.", _DISCOVERY_CLIENT),
        ("discovery-config.client.secure", "discovery.", _DISCOVERY_SECURE),
        ("discovery-config.client.auth", "discovery.", _DISCOVERY_AUTH),
        ("socket-options", "", _SOCKETS),
    )
    return {head + field: f"{path}.{key}" for path, head, rows in tables for key, field, _ in rows}


def parse_file(data: bytes) -> ServerConfig:
    """Return the file's configuration, not yet validated. Raise ConfigError or UrlKeyError."""
    try:
        document: object = load(data)
    except NotYaml as error:
        _warn_of_editor_marks(data, (*_MISLEADING, *_UNREADABLE))
        raise ConfigError(f"error converting YAML to JSON: {error}") from None
    _warn_of_editor_marks(data, _MISLEADING)
    if document is None:
        return ServerConfig()
    table = _Table(document, "", "embed.configYAML")
    fields = _flags_of(table)
    if "prefix_quota" in fields and [key.lower() for key in top_level_keys(data)].count("prefix-quota") > 1:
        raise ConfigError("prefix-quota is set twice: write one list, such as [/a/=1MB, /b/=2MB]")
    explicit = set(table.keys)
    skipped = _read_security(table, fields, explicit)
    _read_discovery(table, fields)
    sockets = table.take("socket-options")
    if sockets is not None:
        part = _Table(sockets, "configYAML.Config.socket-options", "transport.SocketOpts")
        fields.update(_read(part, _SOCKETS, "SocketOpts.Config.socket-options", ""))
    unknown = table.unknown()
    if unknown:
        _log.warn("ignored keys of the configuration file that are not known", {"keys": unknown})
    fields["explicit"] = frozenset(explicit)
    config = _settled(with_fields(ServerConfig(), fields))
    _check_nothing_lacks(config, skipped | {key.lower(): table.keys[key] for key in unknown})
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


def _warn_of_editor_marks(data: bytes, marks: tuple[tuple[str, str], ...]) -> None:
    """Log the first line that has each of these marks. The parser's own errors do not name them."""
    lines = data.decode(json.detect_encoding(data), "replace").splitlines()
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
            continue
        go_type = _GO_TYPE_OF.get(flag.name, _GO_TYPES[flag.kind])
        owner = (
            "configJSON" if flag.kind in (ValueKind.URLS, ValueKind.ORIGINS, ValueKind.FEATURES) else "Config"
        )
        typed = _typed(value, go_type, f"configYAML.{owner}.{flag.name}")
        if flag.kind in (ValueKind.URLS, ValueKind.ORIGINS, ValueKind.FEATURES):
            assert isinstance(typed, str), flag
            if typed:
                fields[flag.field] = _read_list(flag.name, flag.kind, typed)
        elif flag.name == "host-whitelist":
            assert isinstance(typed, str), flag
            if typed:
                fields[flag.field] = tuple(sorted(set(typed.split(","))))
        elif flag.field:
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
            raise GoValueError(f"not a string, but YAML's {_json_kind(value)}")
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
        return (text,) if text == "*" else tuple(url.text for url in parse_unique_urls(text))
    except UrlError as error:
        # etcd's message names the wrong key here, and ours matches it.
        shown = "advertise-peer-urls" if name == "advertise-client-urls" else name
        raise UrlKeyError(f"unexpected error setting up {shown}: {error}") from None


def _read_security(table: _Table, fields: dict[str, object], explicit: set[str]) -> dict[str, object]:
    """Read both sides' TLS settings. Return the values of unknown keys, by the flags that they may mean."""
    skipped: dict[str, object] = {}
    for key, head in (("client-transport-security", "client_tls"), ("peer-transport-security", "peer_tls")):
        value = table.take(key)
        if value is None:
            if key in table.keys and key.startswith("peer"):
                raise ConfigError("invalid peer-transport-security")
            continue
        where = f"configYAML.configJSON.{key}"
        part = _Table(value, where, "embed.securityConfig")
        fields.update(_read(part, _SECURITY, f"securityConfig.configJSON.{key}", f"{head}."))
        side = head.removesuffix("_tls")
        for name in part.unknown():
            skipped |= dict.fromkeys((name.lower(), f"{side}-{name.lower()}"), part.keys[name])
        if head == "peer_tls":
            explicit.update(f"peer-{name}" for name in part.keys)
    return skipped


def _read_discovery(table: _Table, fields: dict[str, object]) -> None:
    value = table.take("discovery-config")
    if value is None:
        return
    # The decoder names the innermost struct, then the path of keys from the top.
    path = "Config.discovery-config"
    part = _Table(value, f"configYAML.{path}", "v3discovery.DiscoveryConfig")
    fields.update(_read(part, (("token", "token", "string"),), f"DiscoveryConfig.{path}", "discovery."))
    client = part.take("client")
    if client is None:
        return
    path += ".client"
    inner = _Table(client, f"DiscoveryConfig.{path}", "clientv3.ConfigSpec")
    fields.update(_read(inner, _DISCOVERY_CLIENT, f"ConfigSpec.{path}", "discovery."))
    for key, rows, struct in (
        ("secure", _DISCOVERY_SECURE, "SecureConfig"),
        ("auth", _DISCOVERY_AUTH, "AuthConfig"),
    ):
        deeper = inner.take(key)
        if deeper is not None:
            table_of = _Table(deeper, f"ConfigSpec.{path}.{key}", f"clientv3.{struct}")
            fields.update(_read(table_of, rows, f"{struct}.{path}.{key}", "discovery."))


def _read(
    part: _Table, rows: tuple[tuple[str, str, str], ...], where: str, prefix: str
) -> Mapping[str, object]:
    fields: dict[str, object] = {}
    for key, field, go_type in rows:
        value = part.take(key)
        if value is not None:
            fields[prefix + field] = _typed(value, go_type, f"{where}.{key}")
    return fields


def _typed(value: object, go_type: str, where: str) -> object:
    """Return `value` as Go's decoder would store it in a field of this type, or raise ConfigError."""
    refusal = f"{_DECODING}{_json_kind(value)} into Go struct field {where} of type {go_type}"
    if go_type == "string" and isinstance(value, str):
        return value
    if go_type == "bool" and isinstance(value, bool):
        return value
    if go_type == "[]string" and isinstance(value, list):
        for item in value:
            if not isinstance(item, str):
                what = _json_kind(item)
                raise ConfigError(f"{_DECODING}{what} into Go struct field {where} of type string")
        return tuple(value)
    bounds = _RANGES.get(go_type)
    if bounds is not None and isinstance(value, int | float) and not isinstance(value, bool):
        if isinstance(value, float) and value.is_integer():
            value = int(value)
        if isinstance(value, float) or not bounds[0] <= value <= bounds[1]:
            raise ConfigError(f"{_DECODING}number {value} into Go struct field {where} of type {go_type}")
        return value / 1e9 if go_type == "time.Duration" else value
    raise ConfigError(refusal)


def _json_kind(value: object) -> str:
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, int | float):
        return "number"
    if isinstance(value, list):
        return "array"
    if isinstance(value, dict):
        return "object"
    return "string"
