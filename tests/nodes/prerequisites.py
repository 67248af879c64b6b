"""Names all that a machine lacks to run containers. The tests install nothing on the host themselves."""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from pathlib import Path

from tests.nodes.enclosure import PATH, PRIVATE_FOLDERS, ROOT
from tests.support.conda_programs import CACHE
from tests.support.missing import missing

DEBIAN_PACKAGES = {
    "/usr/lib/cni/bridge": "containernetworking-plugins",
    "catatonit": "catatonit",
    "debootstrap": "debootstrap",
    "dpkg-scanpackages": "dpkg-dev",
    "ip": "iproute2",
    "iptables": "iptables",
    "podman": "podman",
    "runc": "runc",
}


def need_nodes(programs: Mapping[str, str]) -> None:
    """Fail the calling test with a list of what is missing.

    `programs` maps the caller's further programs to their Debian packages.
    """
    problems = list(_problems({**DEBIAN_PACKAGES, **programs}))
    if problems:
        missing("nodes", "\n- ".join(["This machine cannot run containers for the tests:", *problems]))


def _problems(programs: Mapping[str, str]) -> Iterator[str]:
    packages = {package for program, package in programs.items() if not shutil.which(program, path=PATH)}
    if packages:
        yield f"packages are missing: apt-get install {' '.join(sorted(packages))}"
    if os.geteuid() != 0:
        yield "they need root"
    elif subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True).returncode:
        yield "root may not create namespaces here; a container has to be privileged"
    elif not any(os.access(path, os.W_OK) for path in Path("/sys/fs/cgroup").glob("*/cgroup.procs")):
        yield "/sys/fs/cgroup has no cgroup that root may change"
    for path in (ROOT, CACHE, Path(tempfile.gettempdir())):
        for folder in PRIVATE_FOLDERS:
            if path.resolve().is_relative_to(folder):
                yield f"{path} must not be in {folder}, which the tests hide from their processes"
