"""Checks the database's members against the log and `confState`, by the rules that a start applies."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from pyetcd.cli.etcdutl.checks.buckets import META, DatabaseContents
from pyetcd.cli.etcdutl.checks.findings import Report
from pyetcd.cli.etcdutl.checks.log import LogState
from pyetcd.member.bootstrap import checks, old_members
from pyetcd.member.bootstrap.invariants import Applied
from pyetcd.member.bootstrap.roster import Roster
from pyetcd.store.cluster.datadir import DataDir
from pyetcd.store.storage.files import Files

WHERE: Final = "database and log"
FOREIGN: Final = "Put back a database and a log from the same copy of the data directory."
CORRECTED: Final = "A start of pyetcd corrects it. Do not start Go etcd 3.7 on it before that."
REMOVED: Final = (
    "It cannot start again. Move this directory aside and keep it, then add the member anew "
    "(etcdctl member add)."
)


def check_members(
    report: Report, files: Files, data_dir: DataDir, contents: DatabaseContents, log: LogState
) -> None:
    cluster, owner = contents.cluster, log.member_id
    history = old_members.LogTail.of(log.replay, Applied(contents.consistent_index, contents.term))
    is_foreign = checks.is_foreign(owner, contents.members, contents.removed, history)
    if is_foreign and (cluster is None or not old_members.lists_only_former(cluster, history)):
        report.damage(WHERE, f"the log is that of member {owner:x}, whom the database does not know", FOREIGN)
        return
    if cluster is None:
        _check_removed(report, owner, contents.removed)
        return
    is_old = old_members.is_old(cluster.version)
    true = Roster(cluster.list(), cluster.removed)
    if history.marker.index <= contents.consistent_index:  # otherwise a start does not use this database
        try:
            true = old_members.true_members(cluster, contents.conf_state, files, data_dir, history)
        except old_members.UnknownMembers as error:
            report.damage(WHERE, error.problem, error.remedy)
            return
        for difference in old_members.differences(cluster, true):
            report.warn("bucket members", f"an older etcd has left it wrong: {difference}", CORRECTED)
    for id in [] if is_old else old_members.lost_promotions(cluster, contents.conf_state):
        report.warn("bucket members", f"the former voter {id} is a learner", old_members.PROMOTE_AGAIN)
    if true.members and contents.conf_state not in (None, true.conf_state):
        problem = "confState does not match the members, which is normal after a restore"
        report.note(META, problem, "It is harmless. A start of pyetcd replaces it.")
    _check_removed(report, owner, true.removed)


def _check_removed(report: Report, owner: int, removed: Collection[int]) -> None:
    if owner in removed:
        report.warn(WHERE, f"member {owner:x} was removed from the cluster", REMOVED)
