"""Runs the programs against an archive, and waits for members to archive."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from tests.clusters.cluster import until

SECONDS = 90.0


def tool(name: str, *arguments: object, code: int = 0, **variables: str) -> str:
    """Run one of our programs, check its exit code, and return all that it printed."""
    command = [str(Path(sys.executable).with_name(name)), *map(str, arguments)]
    done = subprocess.run(
        command, capture_output=True, text=True, timeout=SECONDS, env=os.environ | variables
    )
    assert done.returncode == code, done.stdout + done.stderr
    assert "Traceback" not in done.stderr
    return done.stdout + done.stderr


def fetched(url: str) -> str:
    with urlopen(url, timeout=SECONDS) as answer:
        return str(answer.read().decode())


def report(client_url: str) -> dict[str, Any]:
    return json.loads(fetched(f"{client_url}/health?verbose&serializable=true&exclude=NOSPACE"))["archive"]


def archived(client_url: str, revision: int = 1) -> dict[str, Any]:
    """Wait until the archive has a base and the revision. Return the member's report."""

    def is_there() -> bool:
        now = report(client_url)
        return bool(now["healthy"] and now["revision"] >= revision)

    until(is_there, f"revision {revision} is archived", SECONDS)
    return report(client_url)


def restored_hash(location: object, directory: Path, *flags: object) -> int:
    """Restore into `directory`/data with the archive's revisions, and return the HashKV there."""
    tool(
        "etcdutl",
        "snapshot",
        "restore",
        location,
        "--data-dir",
        directory / "data",
        "--bump-revision=0",
        *flags,
    )
    return int(tool("etcdutl", "hashkv", directory / "data/member/snap/db").split(",")[0])
