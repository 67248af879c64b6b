"""Generates the pages for `etcd`'s flags and a member's metrics."""

from __future__ import annotations

from pyetcd.base.metrics import Registry
from pyetcd.config.config_file import nested_keys
from pyetcd.config.features import FEATURES
from pyetcd.config.flag_table import FLAGS, SECTIONS, UNSAFE, Flag, ValueKind
from pyetcd.config.no_effect import FLAGS as WITHOUT_EFFECT
from pyetcd.member.telemetry.metrics import MemberMetrics
from reference.markdown import code, prose, table

HEAD = """# etcd: flags, variables, configuration file

*Generated from the table of flags (`src/pyetcd/config/flag_table.py`).*

A setting comes from a flag, from its environment variable, or from the YAML or JSON file that
`--config-file` (or `ETCD_CONFIG_FILE`) names.

- With a file, all flags and variables except `--version` and `--help` are ignored.
- Setting both a flag and its variable is an error, as in etcd.
- Durations use Go's syntax in flags (`1h30m`, `500ms`), and whole nanoseconds in the file.
- URLs are one comma-separated string, also in the file. The type *list* is a YAML list there.
- A bare boolean flag means `true`. If a flag is repeated, the last wins;
  `--feature-gates` and `--prefix-quota` accumulate.

The settings that etcd lacks take more forms:

- The type *size* is bytes, or a number with a unit. `kB`, `MB`, `GB`, `TB` and Kubernetes' `k`, `M`, `G`, `T`
  are powers of 1000. `KiB`, `MiB`, `GiB`, `TiB` and `Ki`, `Mi`, `Gi`, `Ti` are powers of 1024.
  etcd's own flags, such as `--quota-backend-bytes`, take no unit.
- The file takes what the flag takes, as in `archive-retention: 168h`.
  A bare number still counts nanoseconds, and is refused below 10 ms.

[Compatibility](../compatibility.md#flags) shows which flags differ from etcd's.
"""

METRICS_HEAD = """# Metrics of a member

*Generated from the table of metrics (`src/pyetcd/member/telemetry/metrics.py`).*

Names, types and labels are etcd's; names that begin with `pyetcd_` are ours.
[The full list](support.md#metrics) also has the metrics of gRPC calls, peers and the process.
[Monitoring](../operations/monitoring.md#alerts) suggests alerts.

"""

KINDS = {
    ValueKind.STRING: "text",
    ValueKind.BOOL: "boolean",
    ValueKind.INT: "number",
    ValueKind.UINT: "number",
    ValueKind.UINT32: "number",
    ValueKind.MILLISECONDS: "milliseconds",
    ValueKind.DURATION: "duration",
    ValueKind.URLS: "URLs",
    ValueKind.ORIGINS: "URLs",
    ValueKind.STRINGS: "list",
    ValueKind.UNIQUE: "list",
    ValueKind.FEATURES: "gates",
    ValueKind.CHOICE: "choice",
    ValueKind.CHOICES: "choices",
    ValueKind.SIZE: "size",
    ValueKind.QUOTAS: "list",
}
OFF_FILE = ("config-file", "version")
TOLD = {  # etcd's help does not list these with the others
    "config-file": "The file with the settings, in YAML or JSON. Flags and variables are then ignored.",
    "version": "Print the versions and exit.",
}


def flags() -> str:
    nested = nested_keys()
    first = [flag for flag in FLAGS if not flag.section and flag.kind is not ValueKind.IGNORED]
    parts = [HEAD, "## General\n", *(_flag(flag, nested) for flag in first)]
    for section in SECTIONS:
        shown = [flag for flag in FLAGS if flag.section == section]
        parts.append(f"## {section}\n")
        if section == UNSAFE:
            parts.append("These flags can break the guarantees of consensus. Avoid them in normal use.\n")
        parts += [_flag(flag, nested) for flag in shown]
        if section == "Features":
            parts.append(_gates())
    ignored = [f"`--{flag.name}`" for flag in FLAGS if flag.kind is ValueKind.IGNORED]
    if ignored:
        told = "These flags are accepted and ignored, as in etcd: "
        parts.append(f"## Obsolete\n\n{told}{', '.join(ignored)}.\n")
    return "\n".join(parts)


def _flag(flag: Flag, nested: dict[str, str]) -> str:
    key = flag.name if flag.in_file and flag.name not in OFF_FILE else nested.get(flag.field, "")
    default = {None: "`false`", "": "none"}.get(flag.shown, code(flag.shown or ""))
    rows = [
        f"**type** {KINDS[flag.kind]}",
        f"**default** {default}",
        f"**variable** {code(flag.variable) if flag.name != 'version' else 'no'}",
        f"**in the file** {code(key) or 'no'}",
    ]
    choices = f" One of {', '.join(code(choice) for choice in flag.choices)}." if flag.choices else ""
    idle = WITHOUT_EFFECT.get(flag.name)
    told = f" *Without effect in pyetcd: {prose(idle)}.*" if idle else ""
    text = prose(TOLD.get(flag.name, flag.help))
    return f"### --{flag.name}\n\n{text}{choices}{told}\n\n{' · '.join(rows)}\n"


def _gates() -> str:
    rows = [
        (code(name), feature.stage, "on" if feature.default else "off")
        for name, feature in sorted(FEATURES.items())
    ]
    return "The gates:\n\n" + table(("gate", "stage", "default"), rows)


def metrics() -> str:
    registry = Registry()
    MemberMetrics(registry)
    told: dict[str, str] = {}
    rows = []
    for line in b"".join(registry.parts()).decode().splitlines():
        words = line.split(" ", 3)
        if words[1] == "HELP":
            told[words[2]] = words[3]
        elif words[1] == "TYPE":
            rows.append((code(words[2]), words[3], prose(told[words[2]])))
    return METRICS_HEAD + table(("name", "type", "description"), sorted(rows))
