"""Asks the container's member for `/health`, which needs no user.

An engine may restart a container that is unhealthy. So the check fails only if the member says that it is
unhealthy, or does not answer. Where the check cannot know, it says why and passes. It also passes with
NOSPACE, which only a running member can be rid of, and while the member waits for DNS (`peers`).
"""

import os
import sys
import time
from contextlib import suppress
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path

import ports
from peers import awaited_names
from settings import Settings, read_settings

from pyetcd.config.server_config import ServerConfig


class Unknown(Exception):
    """The check cannot tell whether the member is healthy."""


def check() -> None:
    """Print the member's answer. Exit with status 1 if it is unhealthy."""
    try:
        status, text = _ask_member()
    except (ConnectionRefusedError, TimeoutError) as error:
        sys.exit(f"the member does not answer: {error}")
    except (Unknown, OSError, HTTPException) as error:  # such as a certificate that the member refuses
        print(f"health unknown: {error}")
        return
    if status == HTTPStatus.SERVICE_UNAVAILABLE:
        sys.exit(text)
    print(text if status == HTTPStatus.OK else f"health unknown: {text}")


def _ask_member() -> tuple[int, str]:
    if _find_process("with-defaults"):
        sys.exit("the member has not started yet")
    process = _find_process("etcd")
    if process is None:
        raise Unknown("found no process of etcd")
    with suppress(PermissionError):  # then the member cannot use relative paths either
        os.chdir(process / "cwd")
    settings = _settings_of(process)
    try:
        return _get_health(settings.config)
    except ConnectionRefusedError, TimeoutError:
        if settings.file and settings.file.stat().st_ctime > _start_time(process):
            raise Unknown(f"{settings.file} has changed since the member started") from None
        raise


def _find_process(name: str) -> Path | None:
    """Return the folder in /proc of this container's first process with that name."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has ended, or belongs to another user
            is_in_container = (process / "ns/mnt").samefile("/proc/self/ns/mnt")
            if is_in_container and (process / "comm").read_bytes().strip() == name.encode():
                return process
    return None


def _settings_of(process: Path) -> Settings:
    arguments = _read_strings(process / "cmdline")[1:]
    variables = dict(each.split("=", 1) for each in _read_strings(process / "environ") if "=" in each)
    settings = read_settings(arguments, variables)
    if settings is None:
        raise Unknown("etcd runs no member, or its settings cannot be read")
    return settings


def _read_strings(file: Path) -> list[str]:
    return os.fsdecode(file.read_bytes()).split("\0")[:-1]


def _start_time(process: Path) -> float:
    ticks_after_boot = int((process / "stat").read_text().split()[21])
    boot_time = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
    return boot_time + ticks_after_boot / os.sysconf("SC_CLK_TCK")


def _get_health(config: ServerConfig) -> tuple[int, str]:
    urls = (config.listen_client_http_urls or config.listen_client_urls) + config.listen_metrics_urls
    of_etcdctl = os.environ.get("ETCDCTL_CERT", ""), os.environ.get("ETCDCTL_KEY", "")
    pairs = [of_etcdctl, *ports.key_pairs(config.client_tls)]
    allowed_host = min(set(config.host_whitelist) - {"*"}, default="localhost")
    try:
        status, text = ports.get(urls, "/health?exclude=NOSPACE", pairs, allowed_host)
    except TimeoutError:  # the client port is silent until the member has had a leader
        _excuse_wait_for_names(config)
        raise
    if "RAFT NO LEADER" in text:
        _excuse_wait_for_names(config)
    return status, text


def _excuse_wait_for_names(config: ServerConfig) -> None:
    if names := awaited_names(config):
        raise Unknown(f"the member waits for names that do not resolve: {', '.join(names)}")
