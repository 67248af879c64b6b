"""Live configuration with asyncio: `python live_config.py`, then `etcdctl put config/greeting Hi`.

The program reads its settings from memory, so it works on while etcd is away.
"""

import asyncio
from contextlib import suppress

import pyetcd


def report(change: pyetcd.Change) -> None:
    for event in change.events:
        print(event.type, event.key_text, flush=True)


async def main() -> None:
    async with (
        pyetcd.connect_async() as client,
        client.mirror("config/", on_change=report, timeout=60) as config,
    ):
        while True:
            settings = config.snapshot()  # both values come from one revision
            greeting = settings.get_text("config/greeting", "Hello")
            audience = settings.get_text("config/audience", "world")
            print(f"{greeting}, {audience}!" + ("" if config.connected else " (etcd is away)"), flush=True)
            await asyncio.sleep(0.5)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        asyncio.run(main())
