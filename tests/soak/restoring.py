"""Checks that the soak's archive restores what its cluster holds, and drops what is old."""

from __future__ import annotations

import re
import subprocess
import time

from tests.clusters.cluster import Cluster
from tests.clusters.programs import OUR_ETCD, OURS
from tests.soak.deployment import RETENTION_SECONDS, Site
from tests.support.waiting import until

ARCHIVING_SECONDS = 120


def check_restore(site: Site) -> int:
    """Start a member from the archive, and compare its keys with the cluster's. Return their number."""
    revision = site.cluster.revision()
    with site.connect(site.root) as client:
        expected = client.list(revision=revision)
    until(lambda: _archived(site) >= revision, f"revision {revision} in the archive", ARCHIVING_SECONDS)
    for member in site.cluster.members:
        member.stop()  # so that nothing expires while it is read
    _etcdutl("archive", "verify", "--restore", site.archive)
    restored = Cluster(site.directory / "restored", [OURS])
    restored.directory.mkdir()
    (member,) = restored.members
    site.secure(member)
    flags = {
        "to-revision": revision,
        "bump-revision": 0,
        "name": member.name,
        "data-dir": member.data,
        "initial-cluster": restored.initial(),
        "initial-advertise-peer-urls": member.peer_url,
    }
    _etcdutl("snapshot", "restore", site.archive, *(f"--{name}={value}" for name, value in flags.items()))
    with restored, site.connect(site.root, [member]) as client:
        assert client.list(revision=revision) == expected, "the restored keys differ from the cluster's"
    return len(expected)


def unexpired(site: Site) -> list[str]:
    """Describe the archive's data that is twice as old as its retention. No member may be running."""
    limit = time.time() - 2 * RETENTION_SECONDS
    paths = [*site.archive.glob("*/log/*"), *site.archive.glob("*/bases/*")]
    assert paths, "the archive has another layout"
    return [f"{path} has not expired" for path in paths if path.stat().st_mtime < limit]


def _archived(site: Site) -> int:
    revisions = re.findall(r"to revision (\d+)", _etcdutl("archive", "info", site.archive))
    return max(map(int, revisions), default=0)


def _etcdutl(*words: object) -> str:
    ran = subprocess.run([OUR_ETCD.with_name("etcdutl"), *map(str, words)], capture_output=True, text=True)
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout
