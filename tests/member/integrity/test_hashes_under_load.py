"""A hash taken during writes is returned with the revision that it covers."""

from __future__ import annotations

import asyncio
from pathlib import Path

from pyetcd._native import crc32c
from pyetcd.member.member import Member
from pyetcd.store.mvcc.hash import KeyValueHash
from pyetcd.store.mvcc.revision import main_of, parse_bucket_key
from pyetcd.store.storage import schema
from tests.member.member_seams import UnsyncedFiles
from tests.member.whole_members import configured, delete, put, serving

WRITES = 300


def hash_at(member: Member, revision: int) -> int:
    """Of what the database was then: nothing else is written here, and nothing compacted."""
    pinned = member.backend.pin()
    crc = 0
    for bucket in sorted(pinned.buckets()):
        crc = crc32c(bucket, crc)
        for key, value in pinned.scan(bucket, b""):
            is_later = bucket == schema.KEY and main_of(parse_bucket_key(key)) > revision
            if not is_later and not (bucket == schema.META and key in schema.NOT_HASHED):
                crc = crc32c(key + value, crc)
    pinned.close()
    return crc


def test_a_hash_is_reported_with_the_revision_it_holds_for(tmp_path: Path) -> None:
    async def work() -> None:
        async with serving(configured(tmp_path), UnsyncedFiles()) as member:
            await put(member, b"first", b"value")
            await member.backend.commit()
            told: list[tuple[int, int]] = []
            of_keys: list[KeyValueHash] = []

            async def write() -> None:
                for number in range(WRITES):
                    await put(member, b"key-%d" % (number % 7), b"value")
                    if number % 5 == 0:
                        await delete(member, b"key-%d" % (number % 7))
                    await asyncio.sleep(0)

            writing = asyncio.ensure_future(write())
            while not writing.done():
                told.append(await member.upkeep.hash())
                of_keys.append(await member.upkeep.hash_kv(max(member.store.revision - 5, 1)))
            await writing
            told.append(await member.upkeep.hash())
            assert told[-1][1] == member.store.revision
            assert len({revision for _, revision in told}) > 3
            assert told == [(hash_at(member, revision), revision) for _, revision in told]
            assert of_keys == [await member.upkeep.hash_kv(each.revision) for each in of_keys]

    asyncio.run(work())
