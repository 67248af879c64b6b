"""The `etcdctl` executable: etcd's command-line client, with the same flags and the same output.

Scripts call it in loops, so it must start fast. It does not import asyncio, protobuf or argparse, and it
loads only the modules that the command needs.

Start at `tree`, which lists the commands.
"""

from pyetcd.cli.etcdctl.main import main

__all__ = ["main"]
