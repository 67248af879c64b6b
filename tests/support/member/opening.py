"""Settings for opening one of three members, and the files that a start leaves."""

from __future__ import annotations

from pathlib import Path

from pyetcd.config.server_config import ServerConfig
from pyetcd.net.urls import parse_urls
from tests.member.driven_members import BareMember, bare
from tests.member.whole_members import configured

NAMES = ("a", "b", "c")
URLS = {name: f"http://127.0.0.1:{2380 + number}" for number, name in enumerate(NAMES)}
CLUSTER = ",".join(f"{name}={url}" for name, url in URLS.items())
Found = dict[str, bytes]


def config(directory: Path, name: str, **settings: object) -> ServerConfig:
    own = {
        "name": name,
        "initial_cluster": CLUSTER,
        "initial_advertise_peer_urls": parse_urls([URLS.get(name, "http://127.0.0.1:2390")]),
    }
    return configured(directory / name, **{**own, **settings})


def member(directory: Path, name: str, **settings: object) -> BareMember:
    return bare(config(directory, name, **settings))


def trio(directory: Path) -> list[BareMember]:
    return [member(directory, name) for name in NAMES]


def stop(members: list[BareMember]) -> None:
    for each in members:
        each.stop()


def everything(directory: Path) -> Found:
    """All files, without what is zero at their ends."""
    files = (path for path in directory.rglob("*") if path.is_file())
    return {str(path.relative_to(directory)): path.read_bytes().rstrip(b"\0") for path in files}
