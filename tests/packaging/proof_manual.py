"""Runs the manual's pages for three machines as they are written, with real systemd, ssh and file systems.

The test does only what the pages leave to a person: it provides the machines, and exchanges a disk.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
from release import project
from release.tarball import TARBALL

from tests.docs.console import Shell, Step, steps
from tests.packaging.machines import Machine, booted, debian_server
from tests.support.pages import HUNG_DISK, SETUP
from tests.support.volumes import Volume, mounted

ADDRESSES = {"etcd1": "10.0.0.11", "etcd2": "10.0.0.12", "etcd3": "10.0.0.13", "spare": "10.0.0.14"}
DATA = "/var/lib/etcd"
STOPPING = "## 2. Stop it"
NEW_DISK = "## 3. Give it an empty disk"
NEW_MACHINE = "## On a new machine"
# All machines are copies of one, so they share a host key.
LOGINS = """
useradd --create-home reader
su reader -c 'ssh-keygen -q -t ed25519 -N "" -f ~/.ssh/id_ed25519'
install -D /home/reader/.ssh/id_ed25519.pub /root/.ssh/authorized_keys
echo "* $(cat /etc/ssh/ssh_host_ed25519_key.pub)" >/etc/ssh/ssh_known_hosts
"""
AS_READER = ("runuser", "--user=reader", "--", "env", "--chdir=/home/reader", "LC_ALL=C.UTF-8")
# The doctor waits this long for each read at the hung member.
TIMEOUT = "ETCDCTL_COMMAND_TIMEOUT=10s"
UNTIL_THE_HANG_SHOWS = Step(
    0,
    "until etcdctl doctor | grep -q hangs; do etcdctl put /app/load 1; done >/dev/null 2>&1",
)


@pytest.fixture
def disk(tmp_path: Path) -> Iterator[Volume]:
    """The data disk of etcd3."""
    with mounted(tmp_path, "ext4") as volume:
        yield volume


@pytest.fixture
def machines(tmp_path: Path, disk: Volume) -> Iterator[dict[str, Machine]]:
    """Three machines, a spare one and a workstation, whose bridge connects them."""
    template = debian_server(tmp_path / "root", f"apt-get install --yes openssh-server openssl; {LOGINS}")
    running = {}
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, template)
        for name in ("workstation", *ADDRESSES):
            root = tmp_path / name / "root"
            root.parent.mkdir()
            project.run("cp", "-a", template, root)
            stack.callback(shutil.rmtree, root)
            options = [f"--bind={disk.path}:{DATA}"] if name == "etcd3" else []
            running[name] = stack.enter_context(booted(root, *options))
        workstation = running["workstation"]
        workstation.ip("link add lan up type bridge")
        workstation.ip("address add 10.0.0.1/24 dev lan")
        for name, address in ADDRESSES.items():
            machine = running[name]
            workstation.ip(f"link add {name} up master lan type veth peer eth0 netns {machine.network}")
            machine.ip(f"address add {address}/24 dev eth0")
            machine.ip("link set eth0 up")
        shutil.copy(TARBALL, workstation.root / "home/reader")
        yield running
        for name in ADDRESSES:  # pytest shows this if the test has failed
            print(name, running[name].sh("journalctl --unit etcd --lines 30 --output cat"), sep="\n")


def follow(shell: Shell, text: str) -> None:
    assert steps(text)
    for step in steps(text):
        shell.run(step)


def test_a_reader_sets_a_cluster_up_and_replaces_a_member_whose_disk_hangs(
    machines: dict[str, Machine], disk: Volume
) -> None:
    login = machines["workstation"].command(*AS_READER, TIMEOUT)
    with closing(Shell(login, seconds=300)) as shell:
        follow(shell, SETUP.read_text())

    on_same_machine, on_new_machine = HUNG_DISK.read_text().split(NEW_MACHINE)
    with_old_disk, with_new_disk = on_same_machine.split(NEW_DISK)
    with closing(Shell(login, seconds=300)) as shell:
        shell.run(Step(0, "source cluster.env"))
        with disk.frozen():
            shell.run(UNTIL_THE_HANG_SHOWS)
            follow(shell, with_old_disk)
        machines["etcd3"].sh(f"systemctl stop etcd; umount {DATA}; mkdir {DATA}/lost+found")
        follow(shell, with_new_disk)

        follow(shell, with_old_disk.split(STOPPING)[1])
        follow(shell, on_new_machine)
