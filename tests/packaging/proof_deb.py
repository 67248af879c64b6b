"""The Debian package on Debian 12 under systemd: installed, upgraded, removed, exchanged with etcd 3.4."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from release import deb, project, tarball

from tests.packaging.chroots import PACKAGE, TARBALL, Machine, booted, debian

OURS = "apt-get install --yes --no-install-recommends /srv/pyetcd.deb 2>&1"
DEBIANS = "cp /srv/etcd-*.deb /var/cache/apt/archives; apt-get install --yes etcd-server etcd-client"
KEYS = "etcdctl get '' --prefix --keys-only | xargs"
SETTINGS = 'ETCD_NAME=mine\nETCD_DATA_DIR="/var/lib/etcd/mine"\nDAEMON_ARGS="--snapshot-count 2"'


@pytest.fixture
def machine(tmp_path: Path) -> Iterator[Machine]:
    root = debian(tmp_path / "root")
    shutil.copy(PACKAGE, root / "srv/pyetcd.deb")
    with booted(root) as running:
        yield running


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


def test_the_tarball_runs_under_its_own_hardened_unit(machine: Machine) -> None:
    shutil.copy(TARBALL, machine.root / "srv")
    machine.sh(
        "cd /srv; tar xf pyetcd-*.tar.gz; cd pyetcd-*/; ./install.sh; useradd --system etcd;"
        "cp etcd.service /etc/systemd/system; systemctl enable --now etcd"
    )
    assert machine.sh("etcdctl put k v") == "OK"
