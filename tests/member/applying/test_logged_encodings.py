"""However a client encodes a request, the log gets the canonical encoding. `tests/clusters/test_encodings.py`
shows that etcd 3.6 and 3.7 read that as we do."""

from __future__ import annotations

import random
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from google.protobuf.message import Message

from pyetcd.member.applying.state import decode
from pyetcd.member.member import Member
from pyetcd.proto import strict
from pyetcd.proto.errors import EtcdError
from pyetcd.proto.raft_internal_pb2 import EmptyResponse, InternalRaftRequest
from pyetcd.proto.splice import field_bytes, fields
from tests.member.member_seams import Clients
from tests.member.virtual_time import run
from tests.member.whole_members import voting
from tests.support.random_encodings import LOGGED, Encoded, random_encoding, random_request

ROUNDS = {"KV/Txn": 600, "KV/Put": 400}


def number_of(method: str) -> int:
    return InternalRaftRequest.DESCRIPTOR.fields_by_name[LOGGED[method]].number


async def logged(member: Member, clients: Clients, method: str, request: Any) -> list[bytes]:
    """Make a call, and return the requests of its type that were added to the log."""
    node = member.consensus.node
    last = node.last_index
    with suppress(EtcdError):
        await clients.ask(f"/etcdserverpb.{method}", request, EmptyResponse)
    entries = node._raft.log.entries_from(last + 1, 1 << 30)
    return [
        entry.data[start:end]
        for entry in entries
        for number, _, start, end in fields(entry.data)
        if number == number_of(method)
    ]


def as_logged(request: Any, entry: bytes) -> bytes:
    """Encode a request as a member must, given the password's hash that it has drawn."""
    if hasattr(request, "hashedPassword"):
        request.hashedPassword = type(request).FromString(entry).hashedPassword
    return bytes(request.SerializeToString())


@pytest.mark.parametrize("method", LOGGED)
def test_any_encoding_of_a_request_is_logged_in_the_canonical_one(tmp_path: Path, method: str) -> None:
    async def work() -> None:
        async with voting(tmp_path, 1, segment_bytes=1 << 20, bcrypt_cost=4) as voters:
            [member] = voters
            clients, chance, rounds = Clients(member), random.Random(method), ROUNDS.get(method, 120)
            count = 0
            for _ in range(rounds):
                request = random_request(method, chance)
                data = random_encoding(request, chance)
                for entry in await logged(member, clients, method, Encoded(data)):
                    assert entry.hex() == as_logged(request, entry).hex(), data.hex()
                    count += 1
            assert count > rounds // 2

    run(work())


@pytest.mark.parametrize("method", ["KV/Put", "KV/DeleteRange", "KV/Txn"])
def test_an_entry_in_another_encoding_still_means_the_same(method: str) -> None:
    """Earlier releases have logged such entries."""
    chance = random.Random(method)
    for _ in range(300):
        request = random_request(method, chance)
        data = random_encoding(request, chance)
        if method == "KV/Txn":  # as they did with one that upb refused
            data = strict.canonical(type(request), data)
        read = decode(field_bytes(100, b"\x08\x07") + field_bytes(number_of(method), data)).request
        message = read if isinstance(read, Message) else read.message()
        message.DiscardUnknownFields()
        assert message.SerializeToString() == request.SerializeToString(), data.hex()
