"""Finds the programs that tests take from conda-forge. The first test that needs a package installs it, for
all later sessions."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
from functools import cache
from pathlib import Path

from tests.support.missing import missing

PACKAGES = {
    "docker-compose": "docker-compose=5.5.1",
    "coredns": "coredns=1.8.4",
    "helm": "kubernetes-helm=4.2.0",
    "kube-apiserver": "kubernetes-server=1.34.3",
    "kube-controller-manager": "kubernetes-server=1.34.3",
    "kube-proxy": "kubernetes-server=1.34.3",
    "kube-scheduler": "kubernetes-server=1.34.3",
    "kubeadm": "kubernetes-server=1.34.3",
    "kubectl": "kubernetes-client=1.34.3",
    "kubelet": "kubernetes-server=1.34.3",
    "node": "nodejs=26.10.0",
    "weed": "seaweedfs=4.18",
}
CACHE = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "pyetcd-tests"
INSTALL_SECONDS = 600


@cache
def conda_program(name: str) -> Path:
    """Return the executable on the PATH, or else conda-forge's."""
    if found := shutil.which(name):
        return Path(found)
    return pinned_program(name)


def pinned_program(name: str) -> Path:
    """Return conda-forge's executable, for tests that depend on its version."""
    prefix = CACHE / PACKAGES[name]
    installed = prefix / "bin" / name
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / ".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # another test process may be installing it
        if not installed.exists():
            if shutil.which("micromamba") is None:
                missing(name, f"{name} is missing: put micromamba on the PATH, which then installs it")
            command = ["micromamba", "create", "-y", "-q", "-p", prefix, "-c", "conda-forge", PACKAGES[name]]
            done = subprocess.run(command, capture_output=True, text=True, timeout=INSTALL_SECONDS)
            if done.returncode:
                missing(name, f"micromamba could not install {name}: {done.stderr[-400:]}")
    return installed
