"""Advice for a member with damaged data.

The server prints it when it refuses to start, and `etcdutl` when it finds damage.
"""

from typing import Final

REPLACE: Final = (
    "Move the data directory aside and keep it: it may be the last copy. If the other members have a quorum, "
    "remove this one from the cluster and add it again; else restore the last good snapshot (etcdutl "
    "snapshot restore)."
)
