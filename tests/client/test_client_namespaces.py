"""A client with a namespace sees a whole key space of its own, and nothing outside it."""

import pickle

import pytest

import pyetcd
from pyetcd.client import codec, txn
from pyetcd.client.txn import delete, exists, get, missing, put, value, when
from pyetcd.proto.splice import field_bytes
from tests.client.client_harness import PATIENCE, only_pyetcd

LONG = 600
NEIGHBOURS = [b"\0", b"a", b"app", b"app.", b"app0", b"k", b"\xff"]


@pytest.fixture
def inside(connect, server, other):
    """A client in `app/`. No key around that may change."""
    for key in NEIGHBOURS:
        other.put(key, "outside")
    before = other.list()
    yield connect(server.client_url, namespace="app/")
    assert [item for item in other.list() if not item.key.startswith(b"app/")] == before


def keys(items):
    return [item.key for item in items]


def test_keys_and_ranges_stay_inside(inside, other):
    own = [b"\0", b"app/k", b"k", b"\xff\xff"]
    for key in own:
        inside.put(key, "1")
    assert keys(other.list("app/")) == [b"app/" + key for key in own]
    assert inside.put("k", "2", previous=True).previous.key == inside.get("k").key == b"k"
    assert inside.get("a") is None
    assert keys(inside.list(page_size=1)) == keys(inside.range("", end="\0").items) == own
    assert keys(inside.range(b"\xff", prefix=True).items) == keys(inside.list(start="l")) == own[3:]
    assert keys(inside.range("b", end="l").items) == [b"k"]
    assert [item.text for item in inside.history("k")] == ["2", "1"]
    assert keys(inside.delete("", prefix=True, previous=True).previous) == own


def test_nested_transactions_stay_inside(inside):
    inside.put("k", "1")
    read, write = get("", prefix=True), put("k", "2", previous=True)
    removal = delete("", end="\0", previous=True)
    innermost = when(missing("l", end="\0"), missing("a")).then(read, write)
    result = inside.txn(when(value("k") == "1").then(when(exists("a")).otherwise(innermost)))
    assert (keys(result[read].items), result[write].previous.key) == ([b"k"], b"k")
    assert keys(inside.txn(when().then(when().then(removal)))[removal].previous) == [b"k"]


def test_a_watch_sees_only_its_namespace_also_after_a_reconnection(connect, relay, other):
    watch = connect(relay.url, namespace=b"app/").watch("", prefix=True, previous=True)
    for text in "12":
        for key in *NEIGHBOURS, b"app/k":
            other.put(key, text)
        event = watch.next(PATIENCE)
        assert (event.key, event.text) == (b"k", text)
        relay.cut()
    assert event.previous.key == b"k"


def test_a_lease_shows_only_the_keys_inside(connect, server, other):
    client = connect(server.client_url, namespace="app/")
    lease = client.leases.grant(LONG)
    client.put("k", "", lease=lease)
    other.put("foreign", "", lease=lease)
    assert client.leases.info(lease, keys=True).keys == [b"k"]


def test_the_recipes_stay_inside(inside, other):
    with (
        (lock := inside.lock("job", ttl=LONG)),
        inside.semaphore("pool", 2, ttl=LONG) as semaphore,
        inside.election("boss", "a", ttl=LONG) as election,
        inside.register("k", "v", ttl=LONG),
        inside.mirror() as mirror,
    ):
        assert not other.lock("app/job").try_acquire()
        assert next(election.observe()).key == election.key
        assert inside.txn(when(lock.guard, semaphore.guard).then(get("k")))
        assert mirror.wait_revision(inside.put("new", "").revision, PATIENCE)
        assert set(mirror.keys()) == {lock.key, semaphore.key, election.key, b"k", b"new"}
    lock.acquire()
    other.delete(b"app/" + lock.key)
    assert lock.wait_lost(PATIENCE)


@only_pyetcd
def test_encoded_requests_stay_inside_however_they_are_written(inside):
    inside.put("k", "v")
    everything = txn.get("", prefix=True).request
    for request in everything, codec.span(b"a", b"b") + everything, everything + field_bytes(1, b"a"):
        assert keys(codec.range_result(inside.call("KV/Range", request)).items) == [b"k"]
    keyless = field_bytes(2, b"\0")
    with pytest.raises(pyetcd.InvalidRequest, match="key is not provided"):
        inside.call("KV/DeleteRange", keyless)
    inside.call("KV/Txn", field_bytes(2, field_bytes(3, keyless)))
    assert inside.count() == 0


@only_pyetcd
@pytest.mark.parametrize("namespace", [b"\xff", b"a\xff", b"\0"])
def test_a_namespace_may_have_any_bytes(other, server, namespace):
    for key in b"\x01", b"b", b"\xfe":
        other.put(key, "outside")
    with other.at(server.client_url, namespace=namespace) as client:
        client.put(b"\xff", "")
        assert keys(client.delete("", prefix=True, previous=True).previous) == [b"\xff"]


@only_pyetcd
def test_copies_of_a_client_keep_its_namespace(other, server):
    other.put("app/k", "v")
    with other.at(server.client_url, namespace="app/") as client:
        with client.at(server.client_url) as derived, pickle.loads(pickle.dumps(client)) as copy:
            assert keys(derived.list()) == keys(copy.list()) == [b"k"]
        with client.at(server.client_url, namespace="") as whole:
            assert keys(whole.list()) == [b"app/k"]
    with pytest.raises(TypeError, match="namespace must be str or bytes"):
        pyetcd.connect(server.client_url, namespace=1)
