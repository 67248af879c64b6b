"""Runs other programs beside a member, in its directory."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from tests.clusters.members import Member
from tests.clusters.programs import OUR_ETCD, OURS
from tests.go_programs import go_program


@contextmanager
def running(directory: Path, program: Path, *words: str) -> Iterator[subprocess.Popen[str]]:
    """Run a program until the block ends. Its output goes to a log in `directory`."""
    variables = {name: value for name, value in os.environ.items() if not name.startswith("ETCD")}
    with (directory / f"{program.name}.log").open("a") as log:
        process = subprocess.Popen(
            [program, *words], cwd=directory, env=variables, stdout=log, stderr=log, text=True
        )
    try:
        yield process
    finally:
        process.kill()
        process.wait()


def etcdctl(member: Member, *words: str) -> AbstractContextManager[subprocess.Popen[str]]:
    """Run the `etcdctl` that comes with a member."""
    program = OUR_ETCD.with_name("etcdctl") if member.kind == OURS else go_program("etcdctl")
    return running(member.directory, program, f"--endpoints={member.client_url}", *words)
