"""`keys`, `space`, `undo`, `revert` and `ui`: the commands, their flags and help texts.

Go's etcdctl lacks them. They need their whole names, so that its abbreviations keep their meaning.
"""

from __future__ import annotations

from pyetcd.cli.arguments import Arguments, at_least, at_most
from pyetcd.cli.command import Command
from pyetcd.cli.etcdctl.tree.parts import later
from pyetcd.cli.flag import Flag, number, single, switch, text


def keys_command() -> Command:
    return Command(
        "keys [options] [prefix]",
        "List keys, or show them as a tree",
        later("extensions.keys", "keys"),
        takes=at_most(1, "keys command accepts only one prefix"),
        group="kv",
        whole_name=True,
        flags=[
            switch("tree", "show a tree, with counts and sizes"),
            text("separator", "/", "what separates the levels of the tree"),
            number("depth", "most levels of the tree (0: all)"),
            number("limit", "most keys, or most entries in each folder of the tree (0: all)"),
        ],
    )


def space_command() -> Command:
    return Command(
        "space [options] [prefix]",
        "Show what fills the database",
        later("extensions.space", "space"),
        takes=at_most(1, "space command accepts only one prefix"),
        long="""Show what fills the database: current values and history by prefix, and free pages.

Changes are the puts since each key was created. A long history is estimated from its latest part, because
reading all of it slows a Go member's writes.
""",
        group="maintenance",
        whole_name=True,
        flags=[
            text("separator", "/", "what separates the parts of a key"),
            number("depth", "group by this many parts after the prefix", 1),
            number("limit", "most rows in each list", 20),
            text(
                "history", "latest", "how much history to read: latest, all or none; all stalls a Go member"
            ),
        ],
    )


def undo_command() -> Command:
    return Command(
        "undo [options] <revision>...",
        "Take back exactly the changes of some revisions",
        later("extensions.undo", "undo"),
        takes=at_least(1, "undo command needs a revision; archive log and get --history show them"),
        long="""Take back exactly the changes of some revisions, or of ranges such as 15-20.

Each key gets back what it had before. A key that has changed since stays as it is, and is named with its
author. `archive log` and `get --history` show the revision of a mistake. Look first:

$ undo 1201 --dry-run --diff
""",
        group="kv",
        whole_name=True,
        flags=[
            single("prefix", "undo only the changes of the keys with this prefix"),
            *_plan_flags(),
            text("from", "", "archive for authors and compacted revisions (default: the members' --archive)"),
            text("archive-key-file", "", "file with the archive's encryption key"),
            text("timeline", "", "the cluster's timeline in the archive, if no member tells it"),
        ],
    )


def _plan_flags() -> list[Flag]:
    return [
        switch("dry-run", "only show what would change"),
        switch("diff", "show how each value changes"),
        switch("restore-expired", "also restore keys whose leases have ended, without a lease"),
        switch("restore-locks", "also restore deleted keys that are named after their living leases"),
    ]


def revert_command() -> Command:
    return Command(
        "revert [options] <prefix>",
        "Put the keys under a prefix back to an earlier revision or time",
        later("extensions.revert", "revert"),
        takes=Arguments(
            1,
            1,
            'revert command needs a prefix ("" for all keys)',
            surplus="revert command accepts only one prefix",
        ),
        long="""Put the keys under a prefix back to an earlier revision or time.

Deleted keys come back, changed keys get their old values, and newer keys are deleted. A key that someone
writes meanwhile is skipped and reported. The keys of locks and elections are left alone. Look first:

$ revert /app/ --to-revision 1200 --dry-run --diff
""",
        group="kv",
        whole_name=True,
        flags=[
            number("to-revision", "the revision to go back to"),
            text("to-time", "", "the time to go back to, as '1h' or '14:05 UTC'; this needs an archive"),
            single("by-user", "undo only this user's changes; this needs an archive"),
            switch("one-key", "revert only the key of this name, and not those that start with it"),
            *_plan_flags(),
            text("from", "", "archive for a time or a compacted revision (default: the members' --archive)"),
            text("archive-key-file", "", "file with the archive's encryption key"),
            text("timeline", "", "read this timeline, not the cluster's own history or timeline"),
        ],
    )


def ui_command() -> Command:
    return Command(
        "ui",
        "See and change the cluster in a browser",
        later("extensions.ui", "ui"),
        group="utility",
        whole_name=True,
        flags=[
            switch("write", "allow changes; without it, the page only reads"),
            number("port", "listen on this port of 127.0.0.1; 0 takes a free one"),
            switch("no-browser", "only print the address"),
            text("from", "", "archive that History and Undo read (default: the members' --archive)"),
            text("archive-key-file", "", "file with the archive's encryption key"),
            text("timeline", "", "read this timeline of the archive, not the cluster's own"),
        ],
    )
