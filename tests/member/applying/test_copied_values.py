"""Small entries that copy large values do not outrun the database."""

from __future__ import annotations

import asyncio
from collections import Counter
from pathlib import Path

import pytest
from google.protobuf.message import Message

from pyetcd.proto.rpc_pb2 import PutRequest, TxnRequest
from tests.member.member_seams import UnsyncedFiles
from tests.member.virtual_time import run
from tests.member.whole_members import ask, configured, content, put, serving

VALUE, BUFFERED, COPIES = bytes(50_000), 8, 100
COPY = PutRequest(key=b"k", ignore_value=True)
NESTED = TxnRequest(success=[{"request_txn": {"success": [{"request_put": COPY}]}}])


@pytest.mark.parametrize("copy", [COPY, NESTED], ids=["put", "transaction"])
def test_puts_with_ignore_value_wait_for_a_full_write_buffer(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, copy: Message
) -> None:
    monkeypatch.setattr("pyetcd.store.storage.backend.COMMIT_BYTES", 2 * len(VALUE))
    monkeypatch.setattr("pyetcd.store.storage.backend.FULL_BYTES", BUFFERED * len(VALUE))

    async def scenario() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            await put(member, b"k", VALUE)
            between_commits: Counter[int] = Counter()
            member.store.watch_sizes(lambda *_: between_commits.update([member.backend.commits]))
            await asyncio.gather(*[ask(member, copy) for _ in range(COPIES)])
            assert max(between_commits.values()) <= 2 * BUFFERED  # one is committed while the next fills
            assert [(kv.value, kv.version) for kv in content(member)] == [(VALUE, 1 + COPIES)]

    run(scenario())
