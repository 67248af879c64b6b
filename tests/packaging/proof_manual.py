"""Runs the manual's pages for three machines as they are written, with real systemd, ssh and file systems.

The tests do only what the pages leave to a person: they provide machines and a later release, and cause the
faults. Each procedure runs twice, and also after an interruption or a slip.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from release import project, tarball

from tests.packaging.reader import Reader, section
from tests.support.pages import (
    CERTIFICATES,
    MACHINES_HEADING,
    REPLACE,
    REPLICAS,
    RESTORE,
    SECOND_DAY,
    SETUP,
    UPGRADE,
)
from tests.support.volumes import mounted

VOTERS = ONE, TWO, THREE = "10.0.0.11", "10.0.0.12", "10.0.0.13"
SPARE, REPLICA, NEW_REPLICA = "10.0.0.14", "10.0.0.15", "10.0.0.25"
NEW_VOTERS = ("10.0.0.21", "10.0.0.22", "10.0.0.23")
DATA = "/var/lib/etcd"
NEXT = "99.0.0"
FAILS_WITH_NEXT = f"[Service]\nExecStartPre=sh -c '! etcd --version | grep {NEXT}'\n"
RUNNING = "/proc/$(systemctl show --value -p MainPID etcd)/exe --version"
EXPIRE = """
for name in $members root; do
    openssl x509 -x509toreq -in $name.crt -signkey $name.key -copy_extensions copy -out request
    openssl x509 -req -in request -CA ca.crt -CAkey ca.key -copy_extensions copy -days -1 -out $name.crt
done
for name in $members; do configure $name; done"""
WARNINGS = """journalctl --unit etcd --output cat | grep -v '"level":"info"' | tail -n 999"""
REFUSED = "… was left alone, because the cluster is not healthy"


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Reader]:
    with ExitStack() as stack:
        reader = Reader(tmp_path, stack)
        yield reader
        for address, machine in reader.machines.items():  # pytest shows this if the test has failed
            print(address, machine.sh(WARNINGS), sep="\n")


@pytest.fixture
def owner(reader: Reader) -> Reader:
    """A reader who has set the cluster up, and has come back to the page for its second day."""
    for address in VOTERS:
        reader.provide(address)
    reader.follow(SETUP.read_text())
    begin(reader)
    return reader


def procedure(page: Path, heading: str = MACHINES_HEADING) -> str:
    """A section of a page, with the releases and the architecture of this test's tarballs."""
    text = section(page, heading).replace("0.9.1", NEXT).replace("0.9.0", project.VERSION)
    return text.replace("amd64", project.ARCHITECTURE)


def numbered(text: str, first: int, last: int = 9) -> str:
    """These steps of a procedure."""
    return text[text.index(f"**{first}. ") :].partition(f"**{last + 1}. ")[0]


def changed(text: str, old: str, new: str) -> str:
    assert old in text
    return text.replace(old, new)


def begin(reader: Reader) -> None:
    reader.come_back()
    reader.follow(procedure(SECOND_DAY, "Before you begin"))


def add_replica(reader: Reader) -> None:
    reader.provide(REPLICA)
    reader.follow(procedure(REPLICAS))


def members(reader: Reader) -> dict[str, list[str]]:
    """The ID, the peer URL, and whether it is a learner, by name."""
    rows = [line.split(", ") for line in reader.ask("etcdctl member list").splitlines()]
    return {row[2]: [row[0], row[3], row[5]] for row in rows}


def of_each(reader: Reader, script: str) -> list[str]:
    return [machine.sh(script) for machine in reader.machines.values()]


def starts(reader: Reader) -> list[str]:
    return of_each(reader, "systemctl show --value -p InvocationID etcd")


def test_a_reader_sets_a_cluster_up_twice_and_replaces_a_member_whose_disk_hangs(tmp_path: Path) -> None:
    with mounted(tmp_path, "ext4") as disk, ExitStack() as stack:
        reader = Reader(tmp_path, stack)
        for address in (*VOTERS, SPARE):
            reader.provide(address, *[f"--bind={disk.path}:{DATA}"] * (address == THREE))
        reader.follow(SETUP.read_text())

        kept = "cat cluster.env *.key ca.crt peer-ca.crt; etcdctl member list"
        before, again = (reader.ask(kept), starts(reader)), SETUP.read_text()
        for made in ("User root", "User app", "Role app"):
            exists = f"…\nError: etcdserver: {made.split()[0].lower()} name already exists"
            again = changed(again, f"{made} created", exists)
        reader.come_back()
        reader.follow(again)
        assert (reader.ask(kept), starts(reader)) == before
        assert reader.machines[ONE].sh("grep STATE /etc/etcd/etcd.env").endswith("=existing")
        assert reader.ask("systemctl --user is-active backup-$token.timer") == "active"
        reader.ask("touch backups/1999{100..299}.db; sleep 1; backup")  # one second has only one name
        saved = sorted((reader.home / "backups").iterdir())
        assert (len(saved), saved[0].stat().st_size) == (168, 0)
        assert all(file.stat().st_size for file in saved[-3:])

        hanging, replacing = section(REPLACE, "If its disk hangs"), section(REPLACE, MACHINES_HEADING)
        begin(reader)
        with disk.frozen():
            reader.type("until etcdctl doctor | grep -q hangs; do etcdctl put /app/load 1; done &>/dev/null")
            reader.follow(hanging)
        reader.machines[THREE].sh(f"systemctl stop etcd; umount {DATA}; mkdir {DATA}/lost+found")
        reader.follow(numbered(replacing, 3))
        reader.type("etcdctl doctor", "No problem found.")

        reader.follow(numbered(hanging, 2))
        reader.follow(numbered(replacing, 2))
        reader.type("etcdctl doctor", "No problem found.")


def pack_next_release(folder: Path, target: Path) -> None:
    """The same code, as a release with another number."""
    shutil.copytree(tarball.FOLDER, folder)
    (runtime,) = folder.glob("lib/pyetcd/[0-9]*")
    (metadata,) = runtime.glob("lib/*/pyetcd-*.dist-info/METADATA")
    metadata.write_text(changed(metadata.read_text(), project.VERSION, NEXT))
    tarball.add_programs(folder, runtime.rename(runtime.with_name(f"{NEXT}-next")), project.tool("gcc"))
    packed = target / tarball.TARBALL.name.replace(project.VERSION, NEXT)
    project.run("tar", "-c", "-I", "gzip -1", "-f", packed, "-C", folder.parent, folder.name)
    shutil.rmtree(folder)


def runs_next(reader: Reader, *addresses: str) -> list[bool]:
    return [f"(pyetcd {NEXT})" in reader.machines[address].sh(RUNNING) for address in addresses]


def test_a_reader_upgrades_and_goes_back(owner: Reader, tmp_path: Path) -> None:
    add_replica(owner)
    pack_next_release(tmp_path / "next", owner.home)
    before = members(owner)
    with owner.writing(*VOTERS, REPLICA):
        for heading, is_next in (MACHINES_HEADING, True), ("Go back", False):
            for _ in range(2):
                owner.follow(procedure(UPGRADE, heading))
                assert runs_next(owner, *VOTERS, REPLICA) == [is_next] * 4
    assert members(owner) == before


def test_a_readers_upgrade_ends_at_a_member_that_does_not_come_back(owner: Reader, tmp_path: Path) -> None:
    pack_next_release(tmp_path / "next", owner.home)
    fault = owner.machines[TWO].root / "etc/systemd/system/etcd.service.d/fault.conf"
    fault.parent.mkdir()
    fault.write_text(FAILS_WITH_NEXT)
    with owner.writing(ONE, THREE):
        third = starts(owner)[2]
        owner.type(f"unpack pyetcd-{NEXT}-*.tar.gz")
        owner.type("roll_out $members || echo ended", "…", "Job for etcd.service failed…", "…", "ended")
        first = starts(owner)[0]
        owner.type("roll_out $members", "…", REFUSED)
        assert starts(owner)[::2] == [first, third]
        assert runs_next(owner, ONE, THREE) == [True, False]

        owner.follow(changed(procedure(UPGRADE, "Go back"), "$members $replicas", "etcd2 etcd1 etcd3"))
        assert runs_next(owner, *VOTERS) == [False] * 3


def presented(reader: Reader) -> list[str]:
    """The serial numbers of the certificates on all members' ports, and of the users'."""
    script = """
        for name in $members $replicas; do for port in 2379 2380; do
            { openssl s_client -connect ${ip[$name]}:$port </dev/null 2>/dev/null || true; } |
                openssl x509 -noout -serial
        done; done
        for user in root app; do openssl x509 -in $user.crt -noout -serial; done"""
    return reader.ask(script).split()


def test_a_reader_renews_the_certificates_and_the_cas(owner: Reader) -> None:
    add_replica(owner)
    ends = "for ca in ca peer-ca; do openssl x509 -in $ca.crt -noout -enddate; done"
    with owner.writing(*VOTERS, REPLICA):
        started = starts(owner)
        for _ in range(2):
            serials, dates = presented(owner), owner.ask(ends).splitlines()
            owner.follow(procedure(CERTIFICATES))
            assert len(set(presented(owner)) - set(serials)) == 10
            owner.follow(procedure(CERTIFICATES, "Renew the CAs"))
            renewed = owner.ask(ends)
            assert not set(renewed.splitlines()) & set(dates)
            assert of_each(owner, f"cd /etc/etcd; {ends}") == [renewed] * 4
        assert starts(owner) == started
        # Only new connections try the new files. The writers still have the old ones.
        owner.type("roll_out etcd1", "…", "etcd1 is back: …")

    owner.ask(EXPIRE)
    owner.type("etcdctl endpoint health", "…", "…expired…", "…")
    owner.follow(procedure(CERTIFICATES))


def test_a_reader_replaces_a_machine_that_is_alive_and_one_that_is_dead(owner: Reader) -> None:
    add_replica(owner)
    before = members(owner)
    owner.follow(procedure(REPLICAS))
    assert members(owner) == before
    assert before["replica:replica1"][1:] == [f"https://{REPLICA}:2380", "true"]

    text = section(REPLACE, MACHINES_HEADING)
    is_done = "Error: etcd3 is running. Stop it first, unless it has been replaced already"
    again = changed(text, "…\n5/5 It has caught up, and etcd3 is a voter again.", is_done)
    again = changed(again, "…\netcd3 is stopped, and keeps its data", "etcd3 was left alone, because…")
    owner.provide(SPARE)
    with owner.writing(ONE, TWO, REPLICA):
        owner.type(f"retire etcd2 {THREE}", f"etcd2 was left alone, because its address is {TWO}")
        owner.type(f"(ip[etcd3]={TWO}; prepare etcd3)", f"{TWO} is not etcd3 of production-1…")
        owner.type("(token=staging; prepare etcd2)", f"{TWO} is not etcd2 of staging…")
        owner.type("etcdctl move-leader " + before["etcd3"][0], "…")
        owner.follow(text)
        moved, started = members(owner), starts(owner)
        assert moved == before | {"etcd3": [moved["etcd3"][0], f"https://{SPARE}:2380", "false"]}
        owner.machines[THREE].sh(f"test -s {DATA}/member/snap/db; ! systemctl is-enabled etcd")
        begin(owner)
        owner.follow(again)
        assert (members(owner), starts(owner)) == (moved, started)

        owner.lose(SPARE)
        owner.type(f"retire etcd2 {TWO}", "…", REFUSED)
        owner.type("replace etcd2", is_done.replace("etcd3", "etcd2"))
        owner.provide(SPARE)
        owner.follow(numbered(text, 2, 2))
        owner.type("start() { echo interrupted; }; replace etcd3", "…", "interrupted", "^C")
        begin(owner)
        owner.follow(numbered(text, 2))
        assert members(owner)["etcd3"][0] != moved["etcd3"][0]

        owner.machines[SPARE].sh(f"systemctl stop etcd; echo damage >{DATA}/member/snap/db")
        owner.machines[SPARE].sh("! systemctl start etcd")
        owner.follow(numbered(text, 3))
        owner.machines[SPARE].sh(f"grep -x damage {DATA}/before-*/snap/db")
    assert owner.ask(f"ETCDCTL_ENDPOINTS=https://{SPARE}:2379 etcdctl get /app/greeting").endswith("hello")

    owner.machines[REPLICA].sh(f"systemctl stop etcd; rm -r {DATA}/*")
    owner.follow(procedure(REPLICAS))
    assert members(owner)["replica:replica1"][2] == "true"


def header(reader: Reader, field: str) -> int:
    return int(reader.ask(f"etcdctl get x -w fields | grep {field}").split()[-1])


def test_a_reader_restores_the_cluster_on_new_machines_and_on_the_same(owner: Reader) -> None:
    add_replica(owner)
    values = "etcdctl get /app/ --prefix --print-value-only | xargs"
    owner.ask("etcdctl put /app/saved saved; systemctl --user start backup-$token.service")
    owner.ask("systemctl --user stop backup-$token.timer; etcdctl put /app/unsaved unsaved")
    seen, first_id = header(owner, "Revision"), header(owner, "ClusterID")
    for old, new in zip(VOTERS, NEW_VOTERS, strict=True):
        owner.lose(old)
        owner.provide(new)
    owner.type("backup || echo failed", "…", "failed")
    save = f"ETCDCTL_ENDPOINTS=https://{REPLICA}:2379 etcdctl snapshot save survivor.db"
    owner.ask(f"{save} && grep -q /app/unsaved survivor.db")

    text = section(RESTORE, MACHINES_HEADING)
    owner.follow(numbered(text, 2, 2))
    owner.type("snapshot=$(ls backups/*.db | tail -1)")
    owner.type("restore $snapshot", "…", "nothing was restored: replica1 may be running")
    owner.type("on replica1 'systemctl stop etcd'")
    cut = """ssh() { if [[ $2 = *"--name etcd2"* ]]; then head -c 9999; else cat; fi | command ssh "$@"; }"""
    owner.type(f"({cut}; restore $snapshot || echo ended)", "…", "etcd1 is restored", "…", "ended")
    begin(owner)
    owner.follow(changed(text, "etcd1 is restored", "etcd1 was restored from this file before…"))
    assert owner.ask(values) == "hello saved"
    assert header(owner, "ClusterID") != first_id
    assert header(owner, "Revision") >= 10**9
    owner.type(f"etcdctl watch /app/ --prefix --rev {seen}", "…required revision has been compacted…", "…")
    owner.type("ETCDCTL_CERT=app.crt ETCDCTL_KEY=app.key etcdctl put /other 1", "…", "…permission denied")
    assert owner.ask(f"ETCDCTL_ENDPOINTS=https://{REPLICA}:2379 {values}") == "hello saved"
    assert int(owner.ask("etcdutl snapshot status $(ls backups/*.db | tail -1)").split(", ")[1]) >= 10**9

    owner.ask("etcdctl put /app/since since")
    before = members(owner), starts(owner)
    restored = text[text.index("…\netcd1 is restored") : text.index("$ until etcdctl endpoint health")]
    owner.type("first=$snapshot")
    owner.follow(changed(text, restored, "…\nnothing was restored: etcd1 may be running\n"))
    assert (members(owner), starts(owner)) == before
    of_each(owner, "systemctl stop etcd")
    owner.type("restore $first && start $members $replicas", "…", *["… was restored from this file…"] * 3)
    owner.type("until etcdctl endpoint health; do sleep 1; done", "…")
    assert owner.ask(values) == "hello saved since"

    owner.ask("backup; etcdctl put /app/mistake mistake")
    for address in owner.machines:  # the write needed only a quorum, and the replica may still be starting
        read = f"ETCDCTL_ENDPOINTS=https://{address}:2379 etcdctl get /app/mistake --print-value-only"
        owner.type(f"until {read}; do sleep 1; done", "…", "mistake")
    second_id = header(owner, "ClusterID")
    of_each(owner, "systemctl stop etcd")
    owner.follow(text)
    assert owner.ask(values) == "hello saved since"
    assert header(owner, "ClusterID") != second_id
    assert header(owner, "Revision") >= 2 * 10**9
    of_each(owner, f"grep -q mistake {DATA}/before-*/wal/*.wal")

    of_each(owner, "systemctl stop etcd")
    owner.lose(REPLICA)
    owner.provide(NEW_REPLICA)
    [move_replica] = re.findall(r"`(sed .*replica1.*)`", text)
    owner.type(f"{move_replica}; source cluster.env")
    owner.follow(changed(numbered(text, 3), "restore $snapshot &&", "restore $first 3000000000 &&"))
    assert owner.ask(values) == "hello saved"
    assert owner.ask(f"ETCDCTL_ENDPOINTS=https://{NEW_REPLICA}:2379 {values}") == "hello saved"
    assert header(owner, "Revision") >= 3 * 10**9
