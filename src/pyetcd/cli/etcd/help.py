"""The texts for `etcd --help`, `etcd --version` and usage errors."""

from __future__ import annotations

from pyetcd.base.runtime.version import IN_PLACE_OF_GO, OS, PROCESSOR, SERVER_VERSION
from pyetcd.config.features import FEATURES
from pyetcd.config.flag_table import FLAGS, SECTIONS, UNSAFE
from pyetcd.server import slow_build

USAGE = """Usage:

  etcd [flags]
    Run a member.

  etcd --version
    Print the version.

  etcd -h | --help
    Print all flags.

  etcd --config-file
    Take the configuration from a YAML or JSON file. Flags and environment variables are then ignored, and
    durations are whole numbers of nanoseconds (600000000000 for 10m).

  etcd gateway
    Forward TCP connections to members.

  etcd grpc-proxy
    Run a gRPC proxy in front of a cluster.
"""


def flags_text() -> str:
    """All flags by section, each with its default."""
    lines: list[str] = []
    for section in SECTIONS:
        lines += ["", f"{section}:"]
        for flag in FLAGS:
            if flag.section != section:
                continue
            lines.append(f"  --{flag.name}" if flag.shown is None else f"  --{flag.name} '{flag.shown}'")
            lines.append(f"    {flag.help}")
            if flag.name == "feature-gates":
                lines += [f"    {line}" for line in feature_lines()]
        if section == UNSAFE:
            lines += [
                "",
                "Unsafe flags can lose or corrupt data. Use them only for recovery or in tests.",
            ]
    return "\n".join(lines) + "\n"


def feature_lines() -> list[str]:
    """The feature gates with stage and default."""
    return [
        f"{name}=true|false ({feature.stage} - default={str(feature.default).lower()})"
        for name, feature in sorted(FEATURES.items())
    ]


def version_text(build: str) -> str:
    """The first four lines are etcd's, for the scripts that read them. `build` names pyetcd's version."""
    warning = f"Warning: {slow_build.SLOW}; {slow_build.REMEDY}\n" if slow_build.is_slow() else ""
    return f"etcd Version: {SERVER_VERSION}\nGit SHA: {build}\n{in_place_of_go()}{warning}"


def in_place_of_go() -> str:
    """Return our version of etcd's `Go Version` and `Go OS/Arch` lines."""
    return f"Go Version: {IN_PLACE_OF_GO}\nGo OS/Arch: {OS}/{PROCESSOR}\n"
