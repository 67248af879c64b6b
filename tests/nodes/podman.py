"""Sets up podman in an enclosure, and builds the project's image there."""

from __future__ import annotations

import resource
import shlex

from tests.nodes.debian import debian_root
from tests.nodes.enclosure import PATH, ROOT, Enclosure

BASE_IMAGE = "docker.io/library/debian:bookworm-slim"
IMAGE = "localhost/pyetcd"
_, OPEN_FILES = resource.getrlimit(resource.RLIMIT_NOFILE)
# An enclosure has no systemd, and podman's own limits may be higher than it can grant.
CONTAINERS_CONF = f"""
[containers]
default_ulimits = ["nofile={OPEN_FILES}:{OPEN_FILES}", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "runc"
"""
STORAGE_CONF = """
[storage]
driver = "overlay"
runroot = "/run/containers"
graphroot = "/var/lib/containers"
"""


def build_image(engine: Enclosure) -> None:
    """Run `make image` on the tarball in dist/. Afterwards podman has BASE_IMAGE and IMAGE."""
    assert any(ROOT.glob("dist/pyetcd-*-linux-*.tar.gz")), "dist/ has no tarball: run `make tarball`"
    engine.write("/etc/containers/containers.conf", CONTAINERS_CONF)
    engine.write("/etc/containers/storage.conf", STORAGE_CONF)
    if engine.attempt("podman", "image", "exists", BASE_IMAGE).returncode:
        root = shlex.quote(str(debian_root()))
        engine.sh(f"tar -C {root} -c . | podman import --change 'ENV PATH={PATH}' - {BASE_IMAGE}")
    engine.run("make", "--assume-old=tarball", "image", "ENGINE=podman")
