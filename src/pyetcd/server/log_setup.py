"""Sets up the process's log outputs from the `--log-*` settings. Error messages are etcd's."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from pyetcd.base import logs
from pyetcd.base.gotext import os_error
from pyetcd.base.logs.sinks import DescriptorSink
from pyetcd.base.logs.thread import Sink
from pyetcd.config.checks import ConfigError
from pyetcd.config.server_config import LogConfig

if TYPE_CHECKING:
    from pyetcd.base.logs.files import Rotation

JOURNAL: Final = "systemd/journal"
_ONE_FILE: Final = "--log-outputs requires a single file path when --log-rotate-config-json is defined"


def set_up_logs(config: LogConfig) -> None:
    """Open the outputs and switch to them. Raise ConfigError for a bad setting or an unusable output."""
    if config.logger == "capnslog":
        raise ConfigError("--logger=capnslog is removed in v3.5")
    if config.logger != "zap":
        raise ConfigError(f"unknown logger option {logs.quote(config.logger)}")
    outputs = config.outputs or ("default",)
    if len(outputs) > 1 and "default" in outputs:
        raise ConfigError('multi logoutput for "default" is not supported yet')
    rotation = _rotation(config, outputs) if config.rotation else None
    level = logs.level_named(config.level or "info")
    if level is None:
        raise ConfigError(f"unrecognized level: {logs.quote(config.level)}")
    log_format = config.format or "json"
    if log_format not in logs.FORMATS:
        raise ConfigError(f"unknown log format: {log_format}, supported values json, console")
    logs.setup(level, log_format, _sinks(outputs, rotation))


def _sinks(outputs: tuple[str, ...], rotation: Rotation | None) -> list[Sink]:
    if JOURNAL in outputs:
        if len(outputs) > 1:
            given = "[" + " ".join(logs.quote(output) for output in outputs) + "]"
            raise ConfigError(
                "running with systemd/journal but other '--log-outputs' values "
                f"({given}) are configured with 'default'; override 'default' value with something else"
            )
        from pyetcd.base.logs.journal import SOCKET, Journal

        try:
            return [Journal(DescriptorSink(2))]
        except OSError as error:
            why = f"dial unixgram {SOCKET}: connect: {_reason(error)}"
            raise ConfigError(f"can't find journal ({why})") from None
    if "/dev/null" in outputs:
        return []
    sinks: list[Sink] = []
    for output in sorted(set(outputs)):
        if output in ("default", "stderr"):
            if not any(isinstance(sink, DescriptorSink) and sink.fd == 2 for sink in sinks):
                sinks.append(DescriptorSink(2))
        elif output == "stdout":
            sinks.append(DescriptorSink(1))
        else:
            from pyetcd.base.logs.files import File

            try:
                sinks.append(File(_path(output), rotation, makes_folder=rotation is not None))
            except OSError as error:
                raise ConfigError(f"open sink {logs.quote(output)}: {_reason(error)}") from None
    return sinks


def _path(output: str) -> str:
    """Return the path of an output that is a path or a `file:` URL."""
    for prefix in ("file://localhost/", "file:///"):
        if output.startswith(prefix):
            return "/" + unquote(output.removeprefix(prefix))
    return output.removeprefix("file:").removeprefix("//") if output.startswith("file:/") else output


def _reason(error: OSError) -> str:
    text = os_error(error)
    return f"open {error.filename}: {text}" if error.filename else text


def _rotation(config: LogConfig, outputs: tuple[str, ...]) -> Rotation:
    from pyetcd.config.rotation_config import rotation_of

    files = [output for output in outputs if output not in ("default", "stderr", "stdout")]
    if len(files) > 1 or (len(outputs) == 1 and not files):
        raise ConfigError(_ONE_FILE)
    return rotation_of(config.rotation_json)
