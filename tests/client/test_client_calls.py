"""Keys, transactions and administration on a healthy server."""

import copy
import hashlib
import itertools
import pickle
import time
import tomllib
from pathlib import Path
from types import SimpleNamespace

import pytest

import pyetcd
from pyetcd.client import codec, txn
from pyetcd.client.snapshots import SnapshotDigest, SnapshotFile
from pyetcd.client.txn import delete, get, put, value, version, when
from pyetcd.proto import rpc_pb2
from tests.client.client_harness import only_pyetcd
from tests.support.ports import free_port


def keys(items):
    return [item.key for item in items]


def test_text_and_bytes_go_in_and_bytes_come_out(client):
    assert (client.get("é"), client.exists("é"), client.get_text("é", 7)) == (None, False, 7)
    first = client.put("é", "")
    assert client.get("é") == ("é".encode(), b"", first.revision, first.revision, 1, 0)
    assert client.put("é".encode(), bytearray(b'["\xc3\xbc"]'), previous=True).previous.version == 1
    item = client.get("é", serializable=True)
    assert (item.key_text, item.text, item.json(), client.exists("é")) == ("é", '["ü"]', ["ü"], True)
    assert client.get("é", revision=first.revision).value == b""
    assert client.delete("é", previous=True).previous == [item]
    assert not client.delete("é")


def test_prefixes_and_ranges_hold_for_any_bytes(client):
    names = [b"\0", b"a", b"a\0", b"a\xff", b"a\xff\xff", b"b", b"\xff", b"\xff\xff"]
    for name in reversed(names):
        client.put(name, name)
    for prefix in [b"", b"c", *names]:
        expected = [name for name in names if name.startswith(prefix)]
        assert keys(client.list(prefix, page_size=2)) == expected
        assert client.count(prefix) == len(expected)
    assert keys(client.scan("a", start=b"a\0", end="z")) == names[2:5]
    assert client.list("a", start="b") == []
    assert keys(client.list(end="a")) == [b"\0"]
    oldest = client.range("a", end="c", sort_by="create_revision", limit=1, keys_only=True)
    assert (oldest.first[:2], oldest.total, oldest.more) == ((b"b", b""), 5, True)
    assert keys(client.range("", prefix=True, descending=True).items) == names[::-1]
    assert client.delete("a", prefix=True).deleted == 4


@pytest.mark.parametrize("odd", [b"", b"\x38\x01"], ids=["usual", "unknown field"])
def test_ranges_decode_as_protobuf_does(odd):
    sizes, numbers = (1, 127, 128, 16383, 16384), (1, 127, 128, 16384, (1 << 63) - 2)
    items = [
        pyetcd.KeyValue(b"k" * key, b"0" * size, number, number + 1, number // 2 + 1, lease)
        for key, size, number, lease in itertools.product(sizes, (0, *sizes), numbers, (0, -5, 1 << 62))
    ]
    items += [pyetcd.KeyValue(b"no version", b"", 1, 1, 0, 0), items[0]]
    kvs = [item._asdict() for item in items]
    response = rpc_pb2.RangeResponse(header={"revision": 300}, kvs=kvs, count=999, more=True)
    response.kvs[7].MergeFromString(odd)
    assert codec.range_result(response.SerializeToString()) == (300, items, 999, True)


def test_pages_stay_at_one_revision_or_raise(client):
    revision = client.txn(when().then(*[put(name, "old") for name in "abc"])).revision
    pages = client.pages(page_size=1)
    next(pages)
    later = client.txn(when().then(put("aa", "new"), delete("b"))).revision
    page = next(pages)
    assert (page.revision, keys(page.items)) == (revision, [b"b"])
    client.compact(later)
    with pytest.raises(pyetcd.Compacted):
        next(pages)


def test_history_ends_at_the_creation_or_the_compaction(client):
    revisions = [client.put("k", text).revision for text in "abc"]
    assert [item.text for item in client.history("k")] == ["c", "b", "a"]
    client.delete("k")
    client.compact(revisions[1], physical=True)
    assert list(client.history("k")) == []
    assert [item.text for item in client.history("k", revision=revisions[2])] == ["c", "b"]


def test_refusals_have_their_own_exceptions(client):
    with pytest.raises(pyetcd.FutureRevision):
        client.get("k", revision=1 << 60)
    with pytest.raises(pyetcd.LeaseNotFound):
        client.put("k", "v", lease=-5)
    for size in (1_600_000, 3_000_000):
        with pytest.raises(pyetcd.InvalidRequest, match="large"):
            client.put("k", bytes(size))
    client.close()
    for call in (client.get, client.watch):
        with pytest.raises(pyetcd.ClientClosed):
            call("k")


def test_the_server_evaluates_every_kind_of_condition(client):
    created = client.put("k", "a", ttl=600).revision
    client.put("k", "m", keep_lease=True)
    for true, false in [
        (version("k") == 2, version("k") != 2),
        (value("k") > "a", value("k") < b"a"),
        (value("k") != "", value("absent") != "x"),
        (txn.create_revision("k") == created, txn.mod_revision("k") == created),
        (txn.lease_id("k") == client.get("k").lease, txn.lease_id("k") == 0),
        (txn.exists("", prefix=True), txn.exists("x", prefix=True)),
        (txn.missing("absent"), txn.missing("a", end="z")),
    ]:
        assert client.txn(when(true))
        assert not client.txn(when(true, false))


def test_results_are_found_by_operation_in_nested_transactions(client):
    write, read, remove = put("a", "1"), get("a"), delete("b")
    inner = when(value("a") == "1").then(read, remove)
    outer = when(version("a") == 0).then(write).otherwise(inner)
    first, second = client.txn(outer), client.txn(outer)
    assert first.results == [first[write]] == [(first.revision, None)]
    assert (second.succeeded, second[inner].succeeded) == (False, True)
    assert (second[read].first.text, second[remove].deleted) == ("1", 0)
    with pytest.raises(KeyError, match="not in the branch"):
        second[write]


def test_conditional_writes_keep_the_lease(client):
    lease = client.leases.grant(600)
    assert not client.replace("k", "a", "b")
    assert [client.create("k", text, lease=lease) for text in "ab"] == [True, False]
    assert [client.replace("k", "a", text) for text in "cd"] == [True, False]
    assert client.update("k", lambda item: item.text + "!") == b"c!"
    assert client.get("k").lease == lease


def test_an_update_runs_again_after_a_conflict_until_its_timeout(client, other, monkeypatch):
    def interfere_slowly(_):
        other.put("k", "theirs")
        later = SimpleNamespace(monotonic=lambda: time.monotonic() + 30)
        monkeypatch.setattr("pyetcd.net.dialing.time", later)
        return "ours"

    assert client.update("k", lambda item: "lost" if other.create("k", "1") else item.text + "2") == b"12"
    with pytest.raises(pyetcd.Conflict):
        client.update("k", interfere_slowly, timeout=30)
    assert client.get("k").text == "theirs"


def test_a_transaction_reads_one_revision_and_its_own_writes(other):
    seen = []

    def move(transaction):
        first = transaction.get("a").text
        if first != "2":
            later = str(int(first) + 1)
            revision = other.txn(when().then(put("a", later), put("b", later))).revision
            if first == "1":
                other.compact(revision)
        seen.append(first + transaction.get("b").text)
        transaction.delete("a")
        transaction.put("c", first)
        return transaction.get("a"), transaction.get("c").text

    other.txn(when().then(put("a", "0"), put("b", "0")))
    assert other.transact(move) == (None, "2")
    assert (seen, keys(other.list())) == (["00", "22"], [b"b", b"c"])


def test_maintenance_reports_and_clears_alarms(client, server):
    revision = client.put("k", "v").revision
    status = client.maintenance.status()
    assert (status.revision, status.leader) == (revision, status.member_id)
    assert client.maintenance.hash_kv()[:2] == (server.hash(), revision)
    alarm = rpc_pb2.AlarmRequest(action="ACTIVATE", memberID=status.member_id, alarm="NOSPACE")
    client.call("Maintenance/Alarm", alarm.SerializeToString())
    assert client.maintenance.alarms() == [(status.member_id, "NOSPACE")]
    with pytest.raises(pyetcd.NoSpace):
        client.put("k", "v")
    client.maintenance.defragment()
    client.maintenance.disarm()
    client.put("k", "v")


def test_a_snapshot_replaces_the_file_only_if_it_is_intact(client, tmp_path, monkeypatch):
    path = tmp_path / "backup.db"
    assert client.maintenance.save_snapshot(path) == len(saved := path.read_bytes())
    assert hashlib.sha256(saved[:-32]).digest() == saved[-32:]
    client.put("k", "v")
    update = SnapshotDigest.update
    monkeypatch.setattr(SnapshotDigest, "update", lambda self, blob: update(self, blob[1:]))
    with pytest.raises(pyetcd.EtcdError, match="damaged"):
        client.maintenance.save_snapshot(path)
    assert (list(tmp_path.iterdir()), path.read_bytes()) == ([path], saved)


@pytest.mark.parametrize(("step", "call"), [("commit", "os.replace"), ("close", "os.unlink")])
def test_a_snapshot_is_closed_before_it_is_renamed_or_deleted(step, call, tmp_path, monkeypatch):
    target, was_closed = SnapshotFile(tmp_path / "backup.db"), []
    with monkeypatch.context() as patch:
        patch.setattr(call, lambda *paths: was_closed.append(target.file.closed))
        getattr(target, step)()
    assert was_closed == [True]


def test_a_learner_is_added_changed_and_removed(client, server):
    first, second = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    learner = client.cluster.add(first, learner=True)
    client.cluster.update(learner.id, [second])
    assert (learner.id, "", [second]) in [member[:3] for member in client.cluster.members()]
    with pytest.raises(pyetcd.InvalidRequest, match="can only promote"):
        client.cluster.promote(learner.id)
    client.cluster.remove(learner.id)
    assert [member.client_urls for member in client.cluster.members()] == [[server.client_url]]


@only_pyetcd
def test_bad_arguments_are_named_and_change_nothing(client):
    revision = client.put("k", "v").revision
    for call, error, words in [
        (lambda: client.put("k", 1), TypeError, "value must be str or bytes, not int"),
        (lambda: client.put("k", "v", ttl=0), ValueError, "ttl"),
        (lambda: client.put("k", "v", ttl=1.5), TypeError, "ttl"),
        (lambda: client.put("k", "v", ttl=5, lease=1), ValueError, "only one"),
        (lambda: client.put("k", "v", lease="1"), TypeError, "lease"),
        (lambda: client.put("k", "v", timeout=float("nan")), ValueError, "timeout"),
        (lambda: client.put("k", "v", timeout=0), pyetcd.Unavailable, "deadline"),
        (lambda: client.delete(""), ValueError, "key must not be empty"),
        (lambda: client.delete("", prefix="x/"), TypeError, "prefix"),
        (lambda: client.delete("k", prefix=True, end="z"), ValueError, "not both"),
        (lambda: client.get("k", revision=1 << 64), ValueError, "revision"),
        (lambda: client.list(page_size=0), ValueError, "page_size"),
        (lambda: client.watch("k", only="PUT"), ValueError, "'put'"),
        (lambda: client.update("k", lambda _: None), TypeError, "new value"),
        (lambda: client.update("k", lambda _: "v", timeout=0), pyetcd.Unavailable, "unavailable"),
        (lambda: client.lock("job", on_lost="stop"), TypeError, "on_lost"),
        (lambda: client.lock("job").acquire(True), TypeError, "seconds, not bool"),
        (lambda: client.auth.add_user("app", 1234), TypeError, "password must be a str"),
        (lambda: client.auth.change_password("app", None), TypeError, "password must be a str"),
        (lambda: client.txn(put("k", "v")), TypeError, "when"),
        (lambda: when(0 < version("k") < 5), TypeError, "only the server"),
        (lambda: when(True), TypeError, "condition"),
        (lambda: when().then([put("k", "v")]), TypeError, "operation"),
    ]:
        with pytest.raises(error, match=words):
            call()
    assert client.range("k", timeout=float("inf")).revision == revision


@only_pyetcd
def test_results_are_convenient_and_still_tuples(client):
    watch = client.watch("k")
    revision, items, total, more = empty = client.range("k")
    assert (bool(empty), items, total, more, client.get_text("k")) == (False, [], 0, False, None)
    assert client.put("k", '{"a": 1}').revision == revision + 1
    assert all([client.range("k"), client.range("k", count_only=True)])
    client.delete("k")
    assert [next(watch).json(), next(watch).json()] == [{"a": 1}, None]


def test_the_package_tells_its_version():
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    assert pyetcd.__version__ == project["version"]


@pytest.mark.filterwarnings("error")
def test_a_transaction_whose_operations_were_discarded_warns(other):
    mistaken = when(version("k") == 0)
    mistaken.then(put("k", "v")).otherwise(get("k"))
    for use in (other.txn, when().then):
        with pytest.warns(RuntimeWarning, match=r"t = t\.then") as caught:
            assert use(mistaken)
        assert caught[0].filename == __file__
    check = when(version("k") == 0)
    assert other.txn(check)
    kept = check.then(put("k", "v")).otherwise(get("k"))
    assert other.txn(check)
    assert other.txn(kept)
    del kept
    assert not other.txn(check)


def test_a_transaction_can_be_pickled_and_copied(other):
    read = get("k")
    transaction = when(version("k") == 0).then(when().then(put("k", "v"))).otherwise(read)
    assert other.txn(pickle.loads(pickle.dumps(transaction)))
    assert other.txn(copy.deepcopy(transaction))[read].first.text == "v"


def transact(client, step, *conditions):
    """Run `step` with each attempt of `transact`, after that has read the key `k`."""

    async def awaiting(transaction):
        return step(transaction, await transaction.get("k"))

    def blocking(transaction):
        return step(transaction, transaction.get("k"))

    return client.transact(blocking if isinstance(client, pyetcd.Client) else awaiting, *conditions)


def test_transact_starts_again_after_a_conflict_but_not_after_a_failed_condition(client, other):
    def step(transaction, item):
        attempts.append(item and item.text)
        if interferences:
            other.put(interferences.pop(), "changed")
        transaction.put("k", "ours")
        return "done"

    attempts, interferences = [], ["k"]
    assert transact(client, step, txn.missing("veto"), txn.missing("other")) == "done"
    assert attempts == [None, "changed"]
    other.put("k", "theirs")
    attempts, interferences = [], ["veto"]
    with pytest.raises(pyetcd.ConditionFailed):
        transact(client, step, txn.missing("other"), txn.missing("veto"))
    assert (attempts, other.get_text("k")) == (["theirs"], "theirs")


def test_transact_checks_its_conditions_without_writes_too(client):
    assert transact(client, lambda *_: "read", txn.missing("veto")) == "read"
    with pytest.raises(pyetcd.ConditionFailed):
        transact(client, lambda *_: "read", version("veto") > 0)
    with pytest.raises(TypeError, match="expected a condition"):
        transact(client, lambda *_: pytest.fail("it ran"), True)
