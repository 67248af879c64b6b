"""Live configuration with asyncio: `python live_config.py`, then `etcdctl put config/greeting Hi`."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass

import pyetcd


@dataclass(frozen=True)
class Config:
    greeting: str = "Hello"
    audience: str = "world"


async def main() -> None:
    async with pyetcd.connect_async() as client, client.settings("config/", Config, timeout=60) as settings:
        while True:
            config, note = settings.current, "" if settings.connected else " (etcd is away)"
            print(f"{config.greeting}, {config.audience}!{note}", flush=True)
            await asyncio.sleep(0.5)


with suppress(KeyboardInterrupt):
    asyncio.run(main())
