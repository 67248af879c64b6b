"""Fills a cluster and reads it back."""

from pyetcd import explore
from pyetcd.client import txn
from pyetcd.client.blocking.client import Client
from pyetcd.client.results import KeyValue
from pyetcd.proto import kv_pb2

CONFIG_MAP = b"k8s\0\n\x0f\n\x02v1\x12\x09ConfigMap\x12\x08\n\x06\n\x04menu"


def fill(client: Client, items: dict[bytes, bytes]) -> int:
    """Return the revision afterwards."""
    puts = [txn.put(key, value) for key, value in items.items()]
    return max(client.txn(txn.when().then(*puts[at : at + 100])).revision for at in range(0, len(puts), 100))


def contents(client: Client) -> dict[bytes, bytes]:
    return {kv.key: kv.value for kv in client.list("")}


def stored(*kvs: KeyValue) -> int:
    """Return the bytes of these versions in bbolt: each has a header, a revision and a message."""
    return sum(16 + 17 + kv_pb2.KeyValue(**kv._asdict()).ByteSize() for kv in kvs)


def listed(client: Client, prefix: bytes, separator: bytes, limit: int = 100) -> list[tuple[bytes, int]]:
    """Return the keys and counts of all pages."""
    found, start = [], b""
    while start is not None:
        page = explore.list_keys(client, prefix, separator=separator, start=start, limit=limit)
        assert len(page.entries) <= limit
        found += [(entry.key, entry.count) for entry in page.entries]
        start = page.next
    return found
