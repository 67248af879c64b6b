"""A service registry: `python service_registry.py NAME ADDRESS`.

Each instance announces its address, and prints all instances whenever one comes or goes.
"""

import sys
from contextlib import suppress

import pyetcd

PREFIX = "services/web/"


def main(name: str, address: str) -> None:
    with (
        pyetcd.connect() as client,
        client.register(PREFIX + name, address, ttl=10, timeout=60),
        client.mirror(PREFIX, timeout=60) as instances,
    ):
        for _ in instances.changes():
            print("instances:", *[item.text for item in instances.values()], flush=True)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        main(*sys.argv[1:])
