"""A minimal Debian 12, which takes the place of the image debian:bookworm-slim and of a server."""

from __future__ import annotations

import fcntl
import shutil
import subprocess
import zlib
from pathlib import Path

from tests.support.conda_programs import CACHE

# Enclosures have no network, so the root gets a repository with all that is installed later.
BOOTSTRAP = """
debootstrap --variant=minbase bookworm "$PWD"
cp /etc/hosts etc/
chroot . sh -ec 'apt-get clean; apt-get update; apt-get install --yes --download-only \
    --no-install-recommends ca-certificates systemd dbus procps adduser etcd-server etcd-client \
    openssh-server'
mkdir srv/debs
mv var/cache/apt/archives/*.deb srv/debs/
env -C srv/debs dpkg-scanpackages . >srv/debs/Packages
echo 'deb [trusted=yes] file:/srv/debs ./' >etc/apt/sources.list
echo nameserver 127.0.0.1 >etc/resolv.conf
echo 127.0.0.1 localhost >etc/hosts
rm -rf var/cache/apt/*.bin var/lib/apt/lists/*_* usr/share/{doc,locale,man}/*
"""


def debian_root() -> Path:
    """Return the cached root file system, which callers must not change. The first call downloads it."""
    root = CACHE / f"debian-{zlib.crc32(BOOTSTRAP.encode()):08x}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / ".debian.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            unfinished = root.with_suffix(".new")
            shutil.rmtree(unfinished, ignore_errors=True)
            unfinished.mkdir()
            subprocess.run(["unshare", "--mount", "bash", "-ec", BOOTSTRAP], cwd=unfinished, check=True)
            unfinished.rename(root)
    return root
