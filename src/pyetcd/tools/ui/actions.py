"""Lists everything that the page can ask for, and refuses writes unless they were allowed.

An action is a function that takes the Context and keyword arguments. The page calls it by its name. Long
actions are generators: the page shows each step, and can stop them between two steps.
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from http import HTTPStatus
from typing import Final

from pyetcd import explore
from pyetcd.tools.ui import access, cluster, editor, files, following, keys, messages, reports, undo
from pyetcd.tools.ui.context import Context
from pyetcd.tools.ui.guard import NotServed


def about(context: Context) -> object:
    """Describe this run. The cluster is not asked, so the page opens even if it is down."""
    return {
        "endpoints": context.client.endpoints,
        "write": context.may_write,
        "has_archive": context.has_archive,
        "event_bytes_max": following.VALUE_BYTES_MAX,
        "import_bytes_max": explore.IMPORT_BYTES_MAX,
    }


def _by_name(*actions: Callable[..., object]) -> dict[str, Callable[..., object]]:
    return {action.__name__: action for action in actions}


READS: Final = _by_name(
    about,
    access.rights,
    access.accounts,
    access.who_may,
    cluster.overview,
    cluster.leases,
    cluster.lease,
    cluster.locks,
    cluster.limits,
    editor.check,
    editor.convert,
    editor.tidy,
    editor.conflict,
    files.snapshot,
    files.export,
    files.compare,
    files.compared_diff,
    following.changes,
    following.change_diff,
    following.follow,
    keys.list_keys,
    keys.count_keys,
    keys.search,
    keys.get,
    keys.show,
    keys.history,
    keys.authors,
    keys.deleted_keys,
    keys.space,
    reports.findings,
    reports.reports,
    undo.moments,
    undo.plan_undo,
    undo.plan_revert,
    undo.undo_choice,
    undo.undo_rows,
    undo.undo_diff,
)
WRITES: Final = _by_name(
    access.add_user,
    access.delete_user,
    access.change_password,
    access.grant_role,
    access.revoke_role,
    access.add_role,
    access.delete_role,
    access.grant_permission,
    access.revoke_permission,
    cluster.move_leader,
    cluster.defragment,
    cluster.compact,
    cluster.disarm,
    cluster.revoke_lease,
    editor.save,
    files.write_compared,
    keys.delete,
    keys.delete_prefix,
    undo.undo,
)


def start_action(context: Context, name: str, body: bytes) -> Generator[bytes]:
    """Return the lines of an action's response. It runs while they are read. Raise NotServed."""
    if name in WRITES and not context.may_write:
        raise NotServed(HTTPStatus.FORBIDDEN, "This session only reads. Start etcdctl ui with --write.")
    action = READS.get(name) or WRITES.get(name)
    if action is None:
        raise NotServed(HTTPStatus.NOT_FOUND, "There is no such action.")
    endpoints = context.client.endpoints
    return messages.response_lines(lambda: action(context, **messages.arguments_for(action, body)), endpoints)
