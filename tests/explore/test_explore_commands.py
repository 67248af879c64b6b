"""`etcdctl keys`, `space`, `revert` and `put --ttl`. docs/operations/keys.md tests their usual output."""

from __future__ import annotations

import json
import re
import time
from contextlib import closing
from pathlib import Path

import pytest

from pyetcd.client.blocking.client import Client, connect
from tests.cli.etcdctl.ctl_runner import Etcdctl
from tests.clusters.cluster import until
from tests.explore.explore_data import CONFIG_MAP, contents, fill, stored
from tests.interop.servers import Etcd
from tests.server.archive.archive_tools import archived

PATIENT = {"ETCDCTL_COMMAND_TIMEOUT": "50s"}


@pytest.fixture
def ctl(server: Etcd) -> Etcdctl:
    return Etcdctl(server.client_url, PATIENT)


def test_listings_escape_keys_and_say_what_they_leave_out(client: Client, ctl: Etcdctl) -> None:
    fill(client, {b"a/\x1b\n": b"1", b"a/b/c": b"", b"a/d": b"", b"b": b""})
    assert ctl("keys", "--limit=2").text == "a/\\x1b\\x0a\na/b/c\n"
    tree = ["a/  (3 keys)", "├── \\x1b\\x0a  (1 B)", "├── b/  (1 key)", "└── …", "b  (0 B)"]
    assert ctl("keys", "--tree", "--depth=2", "--limit=2").text.splitlines() == tree
    others = ctl("space", "--limit=1", "--history=none").text.splitlines()[2]
    size, total = stored(client.get("b")), stored(*client.list(""))
    assert " ".join(others.split()) == f"{size} B {size / total:.0%} 1 1 {size} B - (others)"
    assert json.loads(ctl("space", "-w", "json").out)["total"]["size"] == total


def test_put_grants_a_lease_of_whole_seconds(client: Client, ctl: Etcdctl) -> None:
    for ttl, seconds in (("600", 600), ("10m0.5s", 601)):
        assert ctl("put", "--ttl", ttl, "k", "v").text == "OK\n"
        assert client.leases.info(client.get("k").lease).granted_ttl == seconds
    assert b"cannot grant a lease" in ctl("txn", stdin=b"\nput --ttl 60 k v\n\n\n").err


def test_a_ttl_takes_days(client: Client, ctl: Etcdctl) -> None:
    ctl("put", "k", "v", "--ttl=7d")
    assert client.leases.info(client.get("k").lease).granted_ttl == 7 * 86400


def test_revert_restores_a_prefix_and_can_be_undone(client: Client, ctl: Etcdctl) -> None:
    past = {b"a/%03d" % number: b"old" for number in range(300)} | {b"a/k8s": CONFIG_MAP}
    revert = ("revert", "a/", f"--to-revision={fill(client, past)}")
    client.delete("a/1", end="b")
    fill(client, {b"a/000": b"new", b"a/150x": b"new", b"b": b"new"})
    present = contents(client)
    assert ctl(*revert, "--dry-run").text.endswith("203 keys would change.\n")
    assert contents(client) == present
    done = json.loads(ctl(*revert, "-w", "json").out)
    assert (done["written"], contents(client)) == (203, past | {b"b": b"new"})
    assert ctl(*revert).text == "Nothing to revert.\n"
    ctl("revert", "", f"--to-revision={done['from_revision']}")
    assert contents(client) == present
    client.compact(done["from_revision"])
    assert re.search(rb"compacted;.*\nError: no member has reported .* --from", ctl(*revert).err)
    assert b"in the future" in ctl("revert", "a/", "--to-revision=999999").err


def test_revert_restores_living_leases_and_skips_ended_ones(client: Client, ctl: Etcdctl) -> None:
    living, ended = client.leases.grant(600), client.leases.grant(600)
    client.put("a", "", lease=living)
    revert = ("revert", "", f"--to-revision={client.put('b', '', lease=ended).revision}")
    client.put("a", "")
    client.leases.revoke(ended)
    assert ctl(*revert).text.startswith("update a\nskip   b")
    assert [kv.lease for kv in client.list("")] == [living]
    ctl(*revert, "--restore-expired")
    assert [kv.lease for kv in client.list("")] == [living, 0]


def test_revert_skips_a_key_that_is_written_after_the_plan(client: Client, ctl: Etcdctl) -> None:
    revision = fill(client, {b"a": b"line\n" * 200_000, b"b": b"old"})
    client.delete("", prefix=True)
    with ctl.open("revert", "", f"--to-revision={revision}", "--diff") as process:
        assert process.stdout.readline() == b"create a\n"  # the diff fills the pipe, so the command waits
        client.put("b", "theirs")
        assert b"conflict b\nReverted 1 key" in process.stdout.read()
    assert (process.returncode, client.get("b").value) == (1, b"theirs")


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("put k v --ttl=0", "positive time"),
        ("put k v --ttl=", "positive time"),
        ("put k v --ttl=5 --lease=1", "excludes"),
        ("revert --to-revision=1", "needs a prefix"),
        ("revert a", "needs --to-revision"),
        ("revert a --to-revision=1 --to-time=1h", "not both"),
        ("revert a --to-time=2026-03-01", "the start or the end"),
        ("keys a b", "one prefix"),
        ("keys --depth=1", "need --tree"),
        ("space --depth=0", "less than 1"),
        ("space --history=some", "latest, all or none"),
    ],
)
def test_bad_arguments_are_refused(tmp_path: Path, line: str, cause: str) -> None:
    ran = Etcdctl(f"unix://{tmp_path}/none")(*line.split())
    assert ran.code == 128
    assert cause in ran.err.decode()


def test_revert_reads_a_compacted_revision_from_the_archive(tmp_path: Path) -> None:
    place = tmp_path / "archive"
    with (
        closing(Etcd(tmp_path, archive=place, archive_interval="100ms")) as server,
        connect(server.client_url, timeout=60) as client,
    ):
        ctl = Etcdctl(server.client_url, PATIENT)
        until(lambda: "revision 1 " in ctl("archive", "status").text, "the archive has a base", 60)
        fill(client, {b"a/1": b"old", b"b": b"old"})
        archived(server.client_url, 2)
        when = f"--to-time=@{time.time()}"
        until(lambda: ctl("revert", "a/", when).text == "Nothing to revert.\n", "the time is archived", 60)
        client.compact(client.delete("", prefix=True).revision)
        until(lambda: "revision 3 " in ctl("archive", "status").text, "the deletion is archived", 60)
        assert ctl("revert", "a/", "--to-revision=2", f"--from={tmp_path / 'none'}").err.startswith(b"Error:")
        assert ctl("revert", "a/", "--to-revision=2", f"--from={place}").err == b""
        assert contents(client) == {b"a/1": b"old"}
        assert ctl("revert", "b", "--to-revision=2", "--dry-run").text.endswith("1 key would change.\n")
        assert b"outside the archive's window" in ctl("revert", "b", "--to-time=1h").err
        assert b"Z.\nThat is revision 2 in timeline " in ctl("revert", "b", when).err
        assert contents(client) == {b"a/1": b"old", b"b": b"old"}


def test_revert_waits_until_the_archive_has_the_time(tmp_path: Path) -> None:
    with (
        closing(Etcd(tmp_path, archive=tmp_path / "archive", archive_interval="3s")) as server,
        connect(server.client_url, timeout=60) as client,
    ):
        ctl = Etcdctl(server.client_url, PATIENT)
        until(lambda: ctl("archive", "status").code == 0, "the archive is healthy", 60)
        archived(server.client_url, client.put("a", "old").revision)  # so an interval has just begun
        ran = ctl("revert", "a", "--to-time=0s ago")
        assert ran.text == "Nothing to revert.\n", ran.err
        future = ctl("revert", "a", f"--to-time=@{time.time() + 3600}").err
        assert b"--archive-interval" in future
        assert b"Waiting" not in future


def test_revert_fails_for_a_prefix_that_has_no_keys(client: Client, ctl: Etcdctl) -> None:
    revision = f"--to-revision={client.put('app/a', '1').revision}"
    assert ctl("revert", "app/", revision).err == b""
    ran = ctl("revert", "/app/", revision)
    assert ran.code == 1
    assert ran.err == b'Error: no key starts with "/app/", now or then; nothing was reverted\n'
