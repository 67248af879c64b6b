"""A typed client for etcd 3.4 and later. Programs import it from `pyetcd`, starting with `pyetcd.connect`.

`aio` holds the asyncio client, and `scripts/unasync.py` generates `blocking` from it. Only their `runtime`
modules are written twice. The modules at this level never wait for the network, and serve both.

To keep the import quick, neither client loads protobuf, asyncio, dataclasses or logging with it.

Start at `aio.client`. `policy` decides what is retried.
"""
