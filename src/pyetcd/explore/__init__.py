"""Answers the questions that people ask about a cluster, and makes their changes safely.

`etcdctl ui`, `keys`, `space`, `undo` and `revert` are built on it. The functions take a blocking client, and
work with any etcd. Keys are read in pages. Long work is a generator of `Progress`. docs/explore.md is the
manual.

Start at `cursor`, which reads keys page by page.
"""

from pyetcd.explore.access import Access, Accounts, Grant, Rights, accounts, readable, rights
from pyetcd.explore.changes import Change, Left, RevertPlan, Written, compare, plan_revert, write
from pyetcd.explore.editing import Conflict, delete, delete_prefix, save
from pyetcd.explore.fields import FieldChange, changed_fields
from pyetcd.explore.files.exporting import ExportReport, export
from pyetcd.explore.files.importing import FORMATS, IMPORT_BYTES_MAX, Imported, parse_import
from pyetcd.explore.holders import LeaseInfo, LeasePage, Queue, leases, locks
from pyetcd.explore.keys import Count, Entry, Page, count_keys, list_keys, search
from pyetcd.explore.moments import Deleted, Deletion, Moment, Moments, deleted_keys, moments
from pyetcd.explore.observing.overview import MemberState, Monitor, Overview
from pyetcd.explore.past import Revision, history
from pyetcd.explore.replay import Stretch
from pyetcd.explore.reverting import RevisionGone, prepare_revert, with_expired, with_locks, write_revert
from pyetcd.explore.spans import Span
from pyetcd.explore.undoing import plan_undo
from pyetcd.explore.usage import Database, KeyHistory, Space, Usage, space
from pyetcd.explore.values import Decoded, decode, diff, encode, is_kubernetes, key_text, parse_key
from pyetcd.explore.work import Progress, Refused, Work, finish

__all__ = [
    "FORMATS",
    "IMPORT_BYTES_MAX",
    "Access",
    "Accounts",
    "Change",
    "Conflict",
    "Count",
    "Database",
    "Decoded",
    "Deleted",
    "Deletion",
    "Entry",
    "ExportReport",
    "FieldChange",
    "Grant",
    "Imported",
    "KeyHistory",
    "LeaseInfo",
    "LeasePage",
    "Left",
    "MemberState",
    "Moment",
    "Moments",
    "Monitor",
    "Overview",
    "Page",
    "Progress",
    "Queue",
    "Refused",
    "RevertPlan",
    "Revision",
    "RevisionGone",
    "Rights",
    "Space",
    "Span",
    "Stretch",
    "Usage",
    "Work",
    "Written",
    "accounts",
    "changed_fields",
    "compare",
    "count_keys",
    "decode",
    "delete",
    "delete_prefix",
    "deleted_keys",
    "diff",
    "encode",
    "export",
    "finish",
    "history",
    "is_kubernetes",
    "key_text",
    "leases",
    "list_keys",
    "locks",
    "moments",
    "parse_import",
    "parse_key",
    "plan_revert",
    "plan_undo",
    "prepare_revert",
    "readable",
    "rights",
    "save",
    "search",
    "space",
    "with_expired",
    "with_locks",
    "write",
    "write_revert",
]
