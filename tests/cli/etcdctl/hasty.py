"""Runs etcdctl with a keeper that renews a thousand times as often, so that tests can use a long TTL.

It begins at the first endpoint instead of a random one, and soon leaves that one if it is silent.
`test_etcdctl_keeper.py` checks the real intervals, on a fake clock.
"""

import sys

from pyetcd.cli import executables
from pyetcd.cli.etcdctl.commands import keeper

HASTE = 1000
PATIENCE_SECONDS = 1.0


class HastyKeeper(keeper.Keeper):
    def __init__(self, session, *arguments):
        super().__init__(session, *arguments)
        session.client._balancer._current = 0
        self._alive = keeper.Deadline(300)  # also the first renewal may take a whole TTL

    def _pause(self, seconds):
        super()._pause(seconds / HASTE)

    def _patience(self):
        client, seconds = self._session.client, super()._patience()
        return PATIENCE_SECONDS if client.has_others and client._balancer._current == 0 else seconds


if __name__ == "__main__":
    keeper.Keeper = HastyKeeper
    sys.exit(executables.etcdctl())
