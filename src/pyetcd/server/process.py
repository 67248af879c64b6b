"""Runs a member as the whole work of a process: from parsed flags to the exit code.

Log lines come in etcd's order: messages about the settings, then `Running: `, then the start. Heavy imports
(YAML, the server) happen only on the paths that need them.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from pyetcd.base import logs
from pyetcd.base.gotext import os_error
from pyetcd.config.assemble import from_settings, with_defaults
from pyetcd.config.checks import ConfigError, UnsetAdvertiseClientUrls, check_start, validate
from pyetcd.config.environment import cleaned
from pyetcd.config.flags import (
    Settings,
    UrlKeyError,
    VariableError,
    VariableShadowed,
    add_environment,
    without_secrets,
)
from pyetcd.config.memory_limit import memory_limit_bytes
from pyetcd.config.no_effect import warn_of_no_effect
from pyetcd.config.server_config import ServerConfig
from pyetcd.server import slow_build
from pyetcd.server.log_setup import set_up_logs

if TYPE_CHECKING:
    from pyetcd.server.host import Host

_DEPRECATED = {
    "max-snapshots": "--max-snapshots is deprecated in 3.6 and will be decommissioned in 3.8.",
    "v2-deprecation": "--v2-deprecation is deprecated and scheduled for removal in v3.8.",
}
_CHECK_HOST = "Check the limit on open files (ulimit -n), and any filter of system calls."

_log = logs.get("etcdmain")


def serve(settings: Settings, argv: Sequence[str], variables: Mapping[str, str], host: Host | None) -> int:
    """Return the exit code, which is 1 for invalid settings or a failed start. `argv` is only logged."""
    config = _configured(settings, argv, cleaned(variables))
    if isinstance(config, int):
        logs.flush()
        return config
    return _run(config, host)


def _configured(settings: Settings, argv: Sequence[str], variables: Mapping[str, str]) -> ServerConfig | int:
    """Set up logging and return the validated configuration, or the exit code if it is invalid."""
    config: ServerConfig | None = None
    failure: Exception | None = None
    path = ""
    try:
        if settings.rest:
            raise ConfigError(f"{logs.quote(settings.rest[0])} is not a valid flag")
        path = str(settings.values.get("config-file", "") or variables.get("ETCD_CONFIG_FILE", ""))
        if path:
            config = _from_file(path, settings, variables)
        else:
            add_environment(settings, variables)
            config = from_settings(settings)
        set_up_logs(config.logging)
        if config.audit.path:
            from pyetcd.config.rotation_config import rotation_of

            rotation_of(config.audit.rotation_json)
        validate(config)
    except VariableShadowed as error:
        _log.fatal(str(error), {"environment-variable": error.variable})
        return 1
    except UrlKeyError as error:
        print(error, file=sys.stderr)
        return 1
    except (ConfigError, VariableError) as error:
        failure = error
    if path and config is not None:
        _log.info(
            "loaded server configuration, other configuration command line flags and environment variables "
            "will be ignored if provided",
            {"path": path},
        )
    for name, text in _DEPRECATED.items():
        if config is not None and name in config.explicit:
            _log.warn(text)
    _log.info("Running: ", {"args": without_secrets(argv)})
    if failure is not None or config is None:
        _log.warn("failed to verify flags", {"error": failure})
        if isinstance(failure, UnsetAdvertiseClientUrls):
            _log.warn("advertise client URLs are not set", {"error": failure})
        return 1
    warn_of_no_effect(config)
    if slow_build.is_slow():
        _log.warn(slow_build.SLOW, {"remedy": slow_build.REMEDY})
    return config


def _from_file(path: str, settings: Settings, variables: Mapping[str, str]) -> ServerConfig:
    from pyetcd.config.config_file import check_ignored_settings, parse_file
    from pyetcd.store.storage.files import OsFiles

    try:
        data = OsFiles().read(path)
    except OSError as error:
        raise ConfigError(f"open {path}: {os_error(error)}") from None
    config = parse_file(data)
    check_ignored_settings(config, settings, variables)
    return config


def _run(config: ServerConfig, process: Host | None) -> int:
    import faulthandler
    import signal

    if os.getpid() != 1:
        # Until there is a member to stop, SIGINT just ends the process, as SIGTERM does. Python's own handler
        # would print a traceback.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    # Reports the SIGBUS when the disk cannot read a page of the mapped database. Reading the stack of
    # another, running thread can crash, and the process would then end by SIGSEGV.
    faulthandler.enable(all_threads=False)
    faulthandler.register(signal.SIGQUIT, chain=True)

    from pyetcd.base.runtime.loop import run as run_loop
    from pyetcd.server.data_dir import DataDirLayoutError, look_at_data_dir
    from pyetcd.server.default_host import default_host
    from pyetcd.server.host import OwnProcess
    from pyetcd.server.refusals import UNFORESEEN, lacks_threads, log_fields
    from pyetcd.server.run import run
    from pyetcd.store.storage.files import OsFiles

    host, why_not = default_host()
    config = with_defaults(config, host, memory_limit_bytes())
    if why_not:
        _log.info("failed to detect default host", {"error": why_not})
    try:
        look_at_data_dir(OsFiles(), config.data_dir)
        check_start(config)
        code = run_loop(run(config, process or OwnProcess()))
    except DataDirLayoutError as error:
        _log.fatal(error.message, error.fields)
        return 1
    except ConfigError as error:
        _log.fatal("discovery failed", {"error": error})
        return 1
    except OSError as error:  # `run` reports its own, so this one comes from making the loop
        _log.fatal(UNFORESEEN, {"error": f"cannot set up the event loop: {error}", "remedy": _CHECK_HOST})
        return 1
    except RuntimeError as error:
        if not lacks_threads(error):
            raise
        _log.fatal(UNFORESEEN, log_fields(error))  # closing the loop takes a thread too
        return 1
    finally:
        logs.flush()
    return code if code >= 0 else _die_of(-code)


def _die_of(number: int) -> int:
    """After a clean shutdown, die of the signal that requested it, as etcd does, so that the parent sees it.

    Process 1 of a container cannot be killed by its own signal; it exits with 0.
    """
    import signal

    if os.getpid() != 1:
        signal.signal(number, signal.SIG_DFL)
        os.kill(os.getpid(), number)
    return 0
