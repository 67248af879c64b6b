"""Runs a command beside a Kubernetes cluster of three nodes: `python -m tests.chart.lab COMMAND...`.

Both are in an enclosure without a route. The command is pytest with the proofs, or `bash`, in which you can
use kubectl and run proofs again without waiting for new nodes. If it fails, the nodes' files are kept.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from tests.chart import images
from tests.chart.cluster import IPV4, Cluster
from tests.nodes.enclosure import PATH, Enclosure
from tests.nodes.prerequisites import need_nodes
from tests.support.conda_programs import pinned_program

PROGRAMS = ("coredns", "helm", "kubeadm", "kubectl", "kubelet", "kube-proxy")


def enclose(command: list[str]) -> int:
    """Prepare what needs the network, and run this module again in the enclosure."""
    need_nodes({"containerd": "containerd"})
    folders = [str(pinned_program(name).parent) for name in PROGRAMS]
    lab = Path(tempfile.mkdtemp(prefix="pyetcd-lab-"))
    print(f"building the images; the nodes' files and logs go to {lab}", flush=True)
    images.build(lab / "engine")
    variables = {name: os.environ[name] for name in ("SEEDS", "TERM", "WAIVE") if name in os.environ}
    variables |= {"CHART_LAB": str(lab), "PATH": ":".join([*folders, PATH])}
    # Only in a user namespace does a kubelet accept the kernel's settings as they are.
    with Enclosure(lab / "lab", user_namespace=True, variables=variables) as enclosure:
        status = subprocess.call(enclosure.command(sys.executable, "-m", "tests.chart.lab", *command))
    if status == 0:
        shutil.rmtree(lab)
    return status


def run_beside_cluster(command: list[str]) -> int:
    print("starting the nodes", flush=True)
    with Cluster(Path(os.environ["CHART_LAB"]) / "shared", IPV4).running() as cluster:
        return subprocess.call(command, env=os.environ | {"KUBECONFIG": str(cluster.kubeconfig)})


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the cgroups are removed
    step = run_beside_cluster if "CHART_LAB" in os.environ else enclose
    try:
        sys.exit(step(sys.argv[1:] or ["bash"]))
    except pytest.fail.Exception as lack:
        sys.exit(lack.msg)
    except pytest.skip.Exception as waiver:
        print(waiver.msg)
