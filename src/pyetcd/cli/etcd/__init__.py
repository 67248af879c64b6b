"""The `etcd` executable: parses the command line, and runs a member or a proxy.

Exit codes are etcd's: 2 for a mistake in the flags, 1 for invalid settings or a failed start.

Start at `main` below. `pyetcd.server.run` runs the member.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from pyetcd.config.flags import FlagError, HelpWanted, parse_arguments
from pyetcd.server.process import serve

if TYPE_CHECKING:
    from pyetcd.server.host import Host


def main(
    arguments: Sequence[str] | None = None,
    environment: Mapping[str, str] | None = None,
    process: Host | None = None,
) -> int:
    """Run `etcd` with these arguments (the program's name first) until it ends; returns the exit code."""
    argv = list(sys.argv if arguments is None else arguments)
    variables = os.environ if environment is None else environment
    if len(argv) > 1 and argv[1] in ("gateway", "grpc-proxy"):
        from pyetcd.cli.etcd.proxies import main as proxy_main

        return proxy_main(argv)
    try:
        settings = parse_arguments(argv[1:])
    except HelpWanted:
        return _print_help()
    except FlagError as error:
        from pyetcd.cli.etcd.help import USAGE

        print(f"{error}\n{USAGE}", file=sys.stderr)
        return 2
    if settings.values.get("version") and not settings.rest:
        return _print_version()
    return serve(settings, argv, variables, process)


def _print_help() -> int:
    from pyetcd.cli.etcd.help import USAGE, flags_text

    print(USAGE, file=sys.stderr, flush=True)
    print(flags_text())
    return 0


def _print_version() -> int:
    from importlib.metadata import PackageNotFoundError, version

    from pyetcd.cli.etcd.help import version_text

    try:
        own = version("pyetcd")
    except PackageNotFoundError:  # run from a source tree
        own = "from source"
    sys.stdout.write(version_text(f"none (pyetcd {own})"))
    return 0
