"""A fake of the database for the auth store."""

from __future__ import annotations


class Buckets:
    def __init__(self) -> None:
        self.rows: dict[tuple[bytes, bytes], bytes] = {}

    def get(self, bucket: bytes, key: bytes) -> bytes | None:
        return self.rows.get((bucket, key))

    def put(self, bucket: bytes, key: bytes, value: bytes) -> None:
        self.rows[bucket, key] = value

    def delete(self, bucket: bytes, key: bytes) -> None:
        del self.rows[bucket, key]

    def scan(
        self, bucket: bytes, start: bytes, end: bytes | None = None, limit: int = 0
    ) -> list[tuple[bytes, bytes]]:
        return sorted((key, value) for (name, key), value in self.rows.items() if name == bucket)
