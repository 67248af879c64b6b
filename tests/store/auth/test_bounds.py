"""What clients can make a member remember or queue is bounded."""

from __future__ import annotations

import asyncio
import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from pyetcd.proto import errors
from pyetcd.proto.raft_internal_pb2 import InternalRaftRequest
from pyetcd.store.auth import passwords
from pyetcd.store.auth.entries import CALLERS_MAX, EntryCallers
from pyetcd.store.auth.simple_tokens import SimpleTokens


def test_too_many_logins_at_once_are_refused_and_as_many_are_taken_afterwards(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(passwords, "WAITING_MAX", 3)

    async def run() -> None:
        with ThreadPoolExecutor(1) as executor:
            hashing = passwords.Passwords(executor, 1, passwords.COST_MIN, lambda: None)
            for _ in range(2):
                all_have_asked = threading.Event()
                executor.submit(all_have_asked.wait)  # or the first hash could end before the second begins
                logins = asyncio.gather(*(hashing.hash("secret") for _ in range(4)), return_exceptions=True)
                asyncio.get_running_loop().call_soon(all_have_asked.set)
                ends = await logins
                assert list(map(type, ends)) == [bytes, bytes, bytes, errors.TOO_MANY_REQUESTS]

    asyncio.run(run())


def test_the_caller_of_entries_is_remembered_until_too_many_others_have_come() -> None:
    def entry(request_id: int, revision: int) -> bytes:
        header = {"ID": request_id, "username": "alice", "auth_revision": revision}
        return InternalRaftRequest(header=header).SerializeToString()

    callers = EntryCallers()
    first = callers.of(entry(1, 1))
    for revision in range(2, CALLERS_MAX + 2):
        assert callers.of(entry(revision, 1)) is first
        callers.of(entry(1, revision))
    assert callers.of(entry(1, 1)) is not first


def test_the_caller_of_a_token_is_made_once_for_each_auth_revision() -> None:
    tokens = SimpleTokens(lambda: 0.0, random.Random(1), 10)
    tokens.enable()
    token = tokens.assign("alice", 1, "prefix", 7, True)
    for revision in (1, 2):
        caller = tokens.caller(token, revision)
        assert caller is not None
        assert caller.revision == revision
        assert tokens.caller(token, revision) is caller
