"""`doctor` and `member replace`: the commands, their flags and help texts. Go's etcdctl lacks them."""

from __future__ import annotations

from pyetcd.cli.arguments import exactly
from pyetcd.cli.command import Command
from pyetcd.cli.etcdctl.tree.parts import later
from pyetcd.cli.flag import Flag, switch, text


def doctor_command() -> Command:
    return Command(
        "doctor",
        "Examine the cluster, and say what cures each problem",
        later("extensions.doctor", "doctor"),
        long="""Examine the cluster, and say what cures each problem. This changes nothing.

It finds all members from one endpoint, and works with Go etcd too. The exit code is 0 if there is no problem,
1 for a warning, 2 for a critical problem, and 3 if the cluster refused the examination.
""",
        group="maintenance",
        whole_name=True,
        flags=[
            switch(
                "full", "compare hashes and read all keys, however large; a Go member stalls while it hashes"
            )
        ],
    )


def replace_command() -> Command:
    return Command(
        "replace <memberName> [options]",
        "Replace a stopped member whose data is lost or damaged",
        later("extensions.replace", "replace"),
        takes=exactly(1, "member replace command needs one member name"),
        long="""Replace a stopped member whose data is lost or damaged.

This removes the member, adds it as a learner, waits until you have started it, and promotes it if it was a
voter. After an interruption, run it again.
""",
        whole_name=True,
        flags=[
            text("data-dir", "", "on the member's machine: move the old data in this directory aside"),
            text("wal-dir", "", "with --data-dir: move the old log in this directory aside too"),
            switch("learner", "leave the new member a learner, even if the old one was a voter"),
            Flag("peer-urls", "strings", [], "the new member's peer URLs (default: the old ones)"),
            text("old-id", "", "do nothing if the member no longer has this hexadecimal ID"),
            Flag("max-learners", "int", 0, "the members' limit, if it is not on their command line"),
            switch("ignore-unknown", "go on even if it cannot be seen from here which members run"),
            switch("dry-run", "check everything and print the steps, but change nothing"),
        ],
    )
