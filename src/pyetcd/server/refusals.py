"""Chooses the message and fields of the fatal log line for a failed start.

etcd has specific messages for an unusable log or database, and reports nearly everything else as "discovery
failed". We keep that message for settings, certificates and ports, because scripts may match it. All other
failures get a message that describes them.
"""

from __future__ import annotations

import errno
from threading import Thread
from typing import Final

from pyetcd.base.runtime.threads import is_refused_thread
from pyetcd.config.checks import TracingUnavailable
from pyetcd.member.bootstrap.checks import CannotOpen
from pyetcd.member.integrity.corruption import Inconsistent, PeersInconsistent
from pyetcd.net.listen import CannotListen
from pyetcd.server.api.listeners import Unclaimed
from pyetcd.server.archive.errors import ArchiveError
from pyetcd.server.audit_log import CannotAudit
from pyetcd.server.port.tls.certificates import BadCertificate
from pyetcd.store.auth.tokens import BadTokenOptions
from pyetcd.store.cluster.bootstrap import BadCluster
from pyetcd.store.cluster.datadir import DataDirError
from pyetcd.store.cluster.standing.errors import standing_of
from pyetcd.store.cluster.standing.table import remedy
from pyetcd.store.cluster.versions import NewerCluster
from pyetcd.store.storage.bolt import DatabaseError
from pyetcd.store.storage.wal import WalCorrupt, WalError

UNFORESEEN: Final = "failed to start"

_HEADINGS: Final[dict[type[Exception], str]] = {  # the first match wins
    WalCorrupt: "failed to read WAL, cannot be repaired",
    WalError: "failed to open WAL",
    DatabaseError: "failed to open database",
    DataDirError: "the data directory cannot be used",
    CannotOpen: "the data directory cannot be used",
    NewerCluster: "the data directory cannot be used",
    PeersInconsistent: "another member's data differs from the majority's",
    Inconsistent: "this member's data differs from the other members'",
    ArchiveError: UNFORESEEN,
    CannotAudit: UNFORESEEN,
    TracingUnavailable: UNFORESEEN,
    BadCertificate: "discovery failed",
    BadTokenOptions: "discovery failed",
    BadCluster: "discovery failed",
    CannotListen: "discovery failed",
    Unclaimed: UNFORESEEN,
    OSError: UNFORESEEN,
}
REFUSALS: Final = tuple(_HEADINGS)
_DISK_ERRORS: Final = (errno.ENOSPC, errno.EDQUOT, errno.EIO, errno.EROFS)
_ALLOW_THREADS: Final = (
    "Raise the limit on processes (ulimit -u, TasksMax, --pids-limit), or allow the system call clone3. "
    "Docker denies that call before version 20.10.10."
)


def lacks_threads(error: BaseException) -> bool:
    """Return whether the error says that the system has refused a new thread."""
    if is_refused_thread(error):
        return True
    if not isinstance(error, PermissionError | BlockingIOError) or error.errno is not None:
        return False  # the crate's errors have no errno
    try:
        Thread().start()  # their text does not say what was refused
    except RuntimeError:
        return True
    return isinstance(error, BlockingIOError)  # at the limit, another thread may have ended since


def heading(error: Exception) -> str:
    """Return the log message for one of the `REFUSALS`."""
    if isinstance(error, OSError) and not isinstance(error, CannotListen) and error.errno in _DISK_ERRORS:
        return _HEADINGS[DataDirError]
    return next(text for kind, text in _HEADINGS.items() if isinstance(error, kind))


def log_fields(error: BaseException) -> dict[str, object]:
    """Return the log fields for an error, with a remedy if its own text has none."""
    fields: dict[str, object] = {"error": str(error)}
    standing = standing_of(error)
    if isinstance(error, PeersInconsistent):
        ids = ", ".join(f"{id:x}" for id in error.ids)
        fields["remedy"] = f"Stop the members that differ ({ids}), start this one again, then replace them."
    elif standing is not None and not isinstance(error, DataDirError):
        fields["remedy"] = remedy(standing)
    elif lacks_threads(error):
        fields = {"error": f"cannot start a thread: {error}", "remedy": _ALLOW_THREADS}
    return fields
