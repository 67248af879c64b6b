"""The Debian package under systemd-nspawn: installed, upgraded, removed, exchanged with etcd 3.4."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from release import deb, project, tarball

from tests.nodes.enclosure import SECONDS
from tests.packaging.machines import Machine, booted, debian_server

OURS = "apt-get install --yes --no-install-recommends /srv/pyetcd.deb 2>&1"
DEBIANS = "apt-get install --yes etcd-server etcd-client"
KEYS = "etcdctl get '' --prefix --keys-only | xargs"
SETTINGS = 'ETCD_NAME=mine\nETCD_DATA_DIR="/var/lib/etcd/mine"\nDAEMON_ARGS="--snapshot-count 2"'
WORK = (  # before and after a restart
    "for key in a b c; do seq 100000 | etcdctl put $key; done; etcdctl lease grant 60; etcdctl user add a:b",
    "etcdctl get a z; etcdctl compact 3 --physical; etcdctl defrag; etcdctl snapshot save /srv/saved.db;"
    "etcdctl endpoint hashkv; etcdctl get a z",
)


@pytest.fixture(scope="module")
def server_root(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Debian 12 with systemd. Our package lies in its /srv, not installed."""
    root = debian_server(tmp_path_factory.mktemp("server") / "root")
    shutil.copy(deb.PACKAGE, root / "srv/pyetcd.deb")
    return root


@pytest.fixture
def machine(server_root: Path, tmp_path: Path) -> Iterator[Machine]:
    root = tmp_path / "root"
    project.run("cp", "-a", server_root, root)
    with booted(root) as running:
        yield running
    shutil.rmtree(root)


def serves_pyetcd(machine: Machine) -> bool:
    return "pyetcd" in machine.sh("/proc/$(pidof etcd)/exe --version")


def replace_debians(machine: Machine, install: str = OURS) -> None:
    machine.sh(f"{DEBIANS}; echo '{SETTINGS}' >/etc/default/etcd; systemctl restart etcd; etcdctl put old 1")
    assert "Copied the data of etcd 3.4" in machine.sh(install)
    assert serves_pyetcd(machine)
    assert ", mine, " in machine.sh("etcdctl put new 1; etcdctl member list")


def test_it_serves_once_installed_and_leaves_the_data_when_purged(machine: Machine) -> None:
    machine.sh(f"{OURS}; etcdctl put k v; systemctl is-enabled etcd")
    pid = machine.sh("systemctl show --value -p MainPID etcd")
    assert machine.sh("pidof etcd; pgrep -x etcd; ps -C etcd -o pid=,user=").split() == [pid] * 3 + ["etcd"]
    assert machine.sh("dpkg --verify pyetcd") == ""
    machine.sh("cd /usr/share; ls man/man1/etcd.1.gz zsh/*/_etcdctl fish/*/etcdutl.fish")
    machine.run("bash", "-ec", ". /usr/share/bash-completion/completions/etcdctl; complete -p etcdctl")
    machine.sh("apt-get purge --yes pyetcd")
    assert machine.sh("pidof etcd || find /usr /etc -name '*etcd*'") == ""
    machine.sh(OURS)
    assert machine.sh(KEYS) == "k"


def test_purging_the_replaced_package_keeps_data_and_settings(machine: Machine) -> None:
    replace_debians(machine, "dpkg -i /srv/pyetcd.deb")
    machine.sh("dpkg -i /srv/pyetcd.deb; dpkg-reconfigure pyetcd")
    machine.sh("apt-get purge --yes etcd-server; systemctl is-enabled etcd; systemctl restart etcd")
    assert machine.sh("cat /etc/default/etcd") == SETTINGS
    assert machine.sh(KEYS) == "new old"


def test_going_back_to_debians_etcd_keeps_what_was_written_meanwhile(machine: Machine) -> None:
    replace_debians(machine)
    machine.sh("etcdctl snapshot save /root/back.db; systemctl mask --now etcd")
    machine.sh(f"mv /var/lib/etcd/mine /root/aside; {DEBIANS}")
    machine.sh(
        "etcdctl snapshot restore /root/back.db --data-dir /var/lib/etcd/mine; chown -R etcd: /var/lib/etcd;"
        "systemctl unmask etcd; systemctl start etcd; apt-get purge --yes pyetcd; systemctl is-enabled etcd"
    )
    assert not serves_pyetcd(machine)
    assert machine.sh("cat /etc/default/etcd") == SETTINGS
    assert machine.sh(KEYS) == "new old"


def test_a_member_of_an_older_cluster_is_not_started(machine: Machine) -> None:
    machine.sh(f"{DEBIANS}; etcdctl put old 1; etcdctl member add b --learner --peer-urls=http://127.0.0.1:1")
    assert "its cluster may have other members" in machine.sh(OURS)
    machine.sh("! systemctl start etcd")
    machine.sh(DEBIANS)
    assert machine.sh(KEYS) == "old"


def test_an_upgrade_keeps_the_old_files_until_the_new_member_serves(machine: Machine, tmp_path: Path) -> None:
    folder = shutil.copytree(tarball.FOLDER, tmp_path / "next")
    (old,) = folder.glob("lib/pyetcd/[0-9]*")
    tarball.add_programs(folder, old.rename(old.with_name("99-next")), project.tool("gcc"))
    newer = machine.root / "srv" / "pyetcd_99.deb"
    deb.build(folder, newer, "99")
    machine.sh(f"{OURS}; etcdctl put k v; dpkg --unpack /srv/{newer.name}")
    machine.sh("etcdctl user add someone:secret; etcdctl defrag")  # the old member imports more modules
    machine.sh("echo DAEMON_ARGS=--wrong >/etc/default/etcd")
    assert "does not serve yet" in machine.sh("dpkg --configure pyetcd 2>&1")
    machine.sh(f"/usr/lib/pyetcd/kept/{old.name}/bin/etcd --version")
    machine.sh("echo >/etc/default/etcd; systemctl restart etcd")
    assert machine.sh("ls /usr/lib/pyetcd/kept") == "99-next"
    assert machine.sh(KEYS) == "k"


def install_tarball(machine: Machine) -> None:
    shutil.copy(tarball.TARBALL, machine.root / "srv")
    machine.sh(
        "cd /srv; tar xf pyetcd-*.tar.gz; cd pyetcd-*/; ./install.sh; useradd --system etcd;"
        "cp etcd.service /etc/systemd/system"
    )


def test_the_tarball_runs_under_its_own_hardened_unit(machine: Machine) -> None:
    install_tarball(machine)
    assert machine.sh("systemctl enable --now etcd; etcdctl put k v") == "OK"


def test_the_hardened_unit_allows_each_system_call_that_a_member_makes(
    machine: Machine, tmp_path: Path
) -> None:
    """A denied call only fails, and the member may go on without a word."""
    install_tarball(machine)
    allowed = machine.sh("systemctl show --value -p SystemCallFilter etcd").split()
    trace = tmp_path / "trace"
    member = machine.command(
        "/usr/local/bin/etcd", "--data-dir=/srv/data", "--autopilot", "--archive=/srv/archive"
    )
    made: set[str] = set()
    for work in WORK:
        with ThreadPoolExecutor() as thread:
            traced = thread.submit(subprocess.run, ["strace", "-fo", trace, *member], timeout=SECONDS)
            machine.sh(f"trap 'kill $(pidof etcd)' EXIT; {work}")  # the machine has its own processes
        traced.result()
        own = trace.read_text().partition('execve("/usr/local/bin/etcd"')[2]
        made.update(re.findall(r"^\d+ +(\w+)\(", own, re.MULTILINE))
    assert {"fdatasync", "mincore"} <= made
    assert made - set(allowed) == set()
