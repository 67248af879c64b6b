"""Reads a member's settings from its flags and variables, or from the configuration file that they name."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from pyetcd.config import flags
from pyetcd.config.assemble import from_settings
from pyetcd.config.checks import ConfigError
from pyetcd.config.environment import cleaned
from pyetcd.config.server_config import ServerConfig

MISTAKES = (ConfigError, flags.FlagError, flags.UrlKeyError, flags.VariableError, flags.VariableShadowed)


class Settings(NamedTuple):
    config: ServerConfig
    file: Path | None
    """With a configuration file, etcd ignores all other flags and variables."""


def read_settings(arguments: Sequence[str], variables: Mapping[str, str]) -> Settings | None:
    """Return the settings, or None if the command starts no member or they cannot be read."""
    try:
        return _read(flags.parse_arguments(arguments), cleaned(variables))
    except (*MISTAKES, flags.HelpWanted, OSError):
        return None


def _read(parsed: flags.Settings, variables: Mapping[str, str]) -> Settings | None:
    if parsed.rest or parsed.values.get("version"):
        return None
    name = parsed.values.get("config-file") or variables.get("ETCD_CONFIG_FILE")
    if not name:
        flags.add_environment(parsed, variables)
        return Settings(from_settings(parsed), file=None)
    file = Path(str(name))
    if not file.is_file():  # reading a pipe would leave nothing for the member
        return None
    from pyetcd.config.config_file import parse_file

    return Settings(parse_file(file.read_bytes()), file)
