"""Makes groups of cgroup v2, and starts programs in them as a kubelet's runtime does."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from tempfile import mkdtemp

ROOT = Path("/sys/fs/cgroup")
ENTER = 'echo $$ > "$0" && exec "$@"'
MOUNT_ANEW = f'umount {ROOT} && mount -t cgroup2 -o ro cgroup2 {ROOT} && exec "$@"'
# After this, a program sees its own group as the root, and none above it.
IN_NAMESPACE = ["unshare", "--cgroup", "--mount", "sh", "-c", MOUNT_ANEW, "sh"]


def make_group(limits: Mapping[str, object], parent: Path = ROOT) -> Path:
    """`limits` has the content of each file. The group lasts as long as the guest."""
    (parent / "cgroup.subtree_control").write_text("+cpu +memory")
    group = Path(mkdtemp(dir=parent))
    for name, value in limits.items():
        (group / name).write_text(str(value))
    return group


def entering(group: Path) -> list[str]:
    """Return what must precede a command to run it in the group, without the tests' choice of lanes."""
    return ["env", "--unset=PYETCD_LANES", "sh", "-c", ENTER, str(group / "cgroup.procs")]


def counts(file: Path) -> dict[str, int]:
    return {name: int(count) for name, count in map(str.split, file.read_text().splitlines())}
