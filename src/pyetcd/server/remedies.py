"""Advice for a member with damaged data.

The server prints it when it refuses to start, and `etcdutl` when it finds damage.
"""

from typing import Final

from pyetcd.store.cluster.standing.table import Standing, remedy

REPLACE: Final = remedy(Standing.DAMAGED)
