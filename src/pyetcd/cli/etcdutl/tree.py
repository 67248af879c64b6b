"""Defines etcdutl's commands, flags and help texts. A command's module is imported only when it runs."""

from __future__ import annotations

from collections.abc import Callable

from pyetcd.cli import program
from pyetcd.cli.arguments import at_least, exactly
from pyetcd.cli.command import Command, Invocation
from pyetcd.cli.completion import completion_command
from pyetcd.cli.etcdutl.bbolt.commands import bbolt
from pyetcd.cli.flag import Flag, needed, number, span, switch, text, unsigned

DEFAULT_NAME = "default"
DEFAULT_PEER_URL = "http://localhost:2380"
DEFAULT_CLUSTER = f"{DEFAULT_NAME}={DEFAULT_PEER_URL}"
DEFAULT_TOKEN = "etcd-cluster"
DEFAULT_MAP_BYTES = 10 << 30  # etcd's default; pyetcd sizes its mapping by the file


def later(module: str, function: str) -> Callable[[Invocation], None]:
    return program.later("pyetcd.cli.etcdutl", module, function)


def root() -> Command:
    """Build a new command tree. A tree cannot be reused, because its flags store their values."""
    return Command(
        "etcdutl",
        "Works on etcd's files.",
        persistent=[
            span("timeout", 10, "how long to wait for the lock of a database file (0: for ever)"),
            text(
                "write-out",
                "simple",
                "output format: fields, json, protobuf, simple or table",
                "w",
                ("fields", "json", "protobuf", "simple", "table"),
            ),
        ],
        commands=[  # in the order in which they are suggested
            Command(
                "defrag",
                "Give free space of a stopped member's database back to the file system",
                later("defrag", "defrag"),
                flags=[needed("data-dir", "data directory of the member (required)")],
            ),
            _snapshot(),
            _archive(),
            Command(
                "hashkv <filename>",
                "Show the hash of the key history in a database file",
                later("hashkv", "hash_kv"),
                flags=[number("rev", "hash up to this revision (default: the latest)")],
                takes=exactly(1),
            ),
            Command(
                "check",
                "Tell whether a stopped member's data directory is sound; reads only",
                later("check", "check"),
                flags=[
                    needed("data-dir", "data directory of the member (required)"),
                    text("wal-dir", "", "directory of the log (default: within --data-dir)"),
                ],
            ),
            Command("version", "Show etcdutl's version", later("about", "version")),
            completion_command("etcdutl", later("about", "completion")),
            Command(
                "migrate",
                "Convert a stopped member's data for another version of etcd",
                later("migrate", "migrate"),
                flags=[
                    needed("data-dir", "data directory of the member (required)"),
                    needed("target-version", "version to migrate to, as 3.6; 3.5 at least (required)"),
                    switch("force", "set the version even if the migration fails (not recommended)"),
                ],
            ),
            bbolt(),
            Command("help [command]", "Explain a command", later("about", "help_on"), takes=at_least(0)),
        ],
    )


def _archive_flags() -> list[Flag]:
    return [
        text("archive-key-file", "", "file with the key of an encrypted archive"),
        text("timeline", "", "use only this timeline of the archive"),
    ]


def _archive() -> Command:
    def command(name: str, summary: str, *flags: Flag) -> Command:
        run = later("archive", name)
        return Command(
            f"{name} <location>", summary, run, flags=[*flags, *_archive_flags()], takes=exactly(1)
        )

    return Command(
        "archive <subcommand>",
        "Inspect and maintain the archive that etcd --archive writes",
        needs_subcommand=True,
        commands=[
            command(
                "info",
                "Show the moments that can be restored, gaps and sizes",
                text("at", "", "show only the revision that was current at this time"),
            ),
            command(
                "verify",
                "Read every object and report damage",
                switch("restore", "also rebuild the newest state, and compare hashes with the members'"),
                span("max-age", 0, "fail if the newest restorable moment is older than this", with_days=True),
            ),
            command(
                "expire",
                "Remove the objects that the retention does not need",
                span(
                    "retention",
                    0,
                    "history to keep (default: what each timeline has recorded)",
                    with_days=True,
                ),
                switch("dry-run", "list the objects, and remove nothing"),
            ),
        ],
    )


def _snapshot() -> Command:
    return Command(
        "snapshot <subcommand>",
        "Look at snapshots and restore them",
        commands=[
            Command(
                "restore <filename> --data-dir {output dir} [options]",
                "Make a data directory for a new member from a snapshot or an archive",
                later("restore", "restore"),
                takes=exactly(1, "snapshot restore requires exactly one argument"),
                flags=[
                    text("data-dir", "", "directory to make (default: <name>.etcd)"),
                    text("wal-dir", "", "directory for the log (default: within --data-dir)"),
                    text("initial-cluster", DEFAULT_CLUSTER, "members of the new cluster"),
                    text("initial-cluster-token", DEFAULT_TOKEN, "token of the new cluster"),
                    text("initial-advertise-peer-urls", DEFAULT_PEER_URL, "this member's peer URLs"),
                    text("name", DEFAULT_NAME, "this member's name"),
                    switch("skip-hash-check", "accept a file without hash, as copied from a data directory"),
                    unsigned("initial-memory-map-size", DEFAULT_MAP_BYTES, "has no effect in pyetcd"),
                    unsigned(
                        "bump-revision",
                        0,
                        "by how much to raise the revision (default: a billion or more); 0 keeps the history",
                    ),
                    switch("mark-compacted", "mark the raised revision as compacted, as any raise does"),
                    number("to-revision", "restore this revision from the archive in <filename>"),
                    text("to-time", "", "restore this time from the archive, as '14:05 UTC' or 'latest'"),
                    *_archive_flags(),
                ],
            ),
            Command(
                "status <filename>",
                "Show hash, revision, number of keys, size and version of a database file",
                later("snapshot_status", "status"),
                takes=exactly(1, "snapshot status requires exactly one argument"),
            ),
        ],
    )
