"""The client's codec reads the answers that protobuf writes."""

from hypothesis import given
from hypothesis import strategies as st

from pyetcd.client import codec
from pyetcd.client.results import Event, KeyValue
from pyetcd.proto.rpc_pb2 import DeleteRangeResponse, PutResponse, RangeResponse, WatchResponse

NUMBERS = st.integers(0, 300) | st.integers(0, 2**63 - 1)
DATA = st.binary(max_size=5) | st.integers(126, 130).map(bytes)
ITEMS = st.builds(KeyValue, DATA, DATA, NUMBERS, NUMBERS, NUMBERS, NUMBERS | st.integers(-(2**63), -1))
EVENTS = st.builds(Event, st.sampled_from(("put", "delete")), ITEMS, st.none() | ITEMS)


def header(revision):
    return {"cluster_id": 2**64 - 1, "member_id": 5, "revision": revision, "raft_term": 2}


def fields_of(item):
    return None if item is None else item._asdict()


@given(NUMBERS, st.lists(ITEMS, max_size=3), NUMBERS, st.booleans())
def test_answers_about_keys_are_read_back(revision, items, count, more):
    kvs, first = [*map(fields_of, items)], next(iter(items), None)
    ranged = RangeResponse(header=header(revision), kvs=kvs, count=count, more=more).SerializeToString()
    assert codec.range_result(ranged) == (revision, items, count, more)
    assert codec.first_key_value(ranged) == first
    put = PutResponse(header=header(revision), prev_kv=fields_of(first))
    assert codec.put_result(put.SerializeToString()) == (revision, first)
    deleted = DeleteRangeResponse(header=header(revision), deleted=count, prev_kvs=kvs)
    assert codec.delete_result(deleted.SerializeToString()) == (revision, count, items)


@given(
    NUMBERS,
    st.lists(EVENTS, max_size=3),
    st.fixed_dictionaries(
        {
            "created": st.booleans(),
            "canceled": st.booleans(),
            "compact_revision": NUMBERS,
            "cancel_reason": st.text(),
        }
    ),
)
def test_messages_of_a_watch_are_read_back(revision, events, state):
    sent = [
        {"type": each.type.upper(), "kv": fields_of(each.kv), "prev_kv": fields_of(each.previous)}
        for each in events
    ]
    read = codec.WatchResponse(
        WatchResponse(header=header(revision), events=sent, **state).SerializeToString()
    )
    assert (read.revision, read.events) == (revision, events)
    assert {name: getattr(read, name) for name in state} == state
