"""Advice for a member with damaged data.

The server prints it when it refuses to start, and `etcdutl` when it finds damage.
"""

from typing import Final

REPLACE: Final = (
    "With other members in good health, remove this one from the cluster and add it again with an empty "
    "directory; else restore the last good snapshot (etcdutl snapshot restore)."
)
