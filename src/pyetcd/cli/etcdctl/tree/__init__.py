"""Declares etcdctl's commands, flags and help texts. A command's code is imported only when it runs."""

from __future__ import annotations

from pyetcd.cli.arguments import Arguments, at_least, at_most, exactly
from pyetcd.cli.command import Command
from pyetcd.cli.completion import completion_command
from pyetcd.cli.etcdctl.tree.auth import apply_command, auth_command, role_command, user_command
from pyetcd.cli.etcdctl.tree.care import doctor_command, replace_command
from pyetcd.cli.etcdctl.tree.explore import (
    keys_command,
    revert_command,
    space_command,
    ui_command,
    undo_command,
)
from pyetcd.cli.etcdctl.tree.files import export_command, import_command
from pyetcd.cli.etcdctl.tree.parts import later, parent
from pyetcd.cli.etcdctl.tree.recipes import (
    check_command,
    elect_command,
    lock_command,
    make_mirror_command,
    snapshot_command,
)
from pyetcd.cli.exits import ERROR, Exit
from pyetcd.cli.flag import Flag, number, single, span, switch, text
from pyetcd.net.passwords import password_refusal

GROUPS = (
    ("kv", "Key-value commands"),
    ("maintenance", "Cluster maintenance commands"),
    ("concurrency", "Concurrency commands"),
    ("auth", "Authentication commands"),
    ("utility", "Utility commands"),
)
FORMATS = ("fields", "json", "protobuf", "simple", "table", "yaml")
FORMATS_NAMED = "output format: fields, json, protobuf, simple, table or yaml"
FOOTER = 'Use "etcdctl options" for a list of global command-line options (applies to all commands).\n'
PUT_NEEDS = "put command needs 1 argument and input from stdin or 2 arguments"
BY_ENDPOINTS = exactly(0, "this command accepts no arguments: name its members with --endpoints or --cluster")


def help_of(command: Command) -> str:
    from pyetcd.cli.usage import help_text

    return help_text(command, FOOTER)


def global_flags() -> list[Flag]:
    flags = [
        Flag("endpoints", "strings", ["127.0.0.1:2379"], "the members to talk to, separated by commas"),
        switch("debug", "print all settings to stderr"),
        text("write-out", "simple", FORMATS_NAMED, "w", FORMATS),
        switch("hex", "print keys, values and IDs in hexadecimal"),
        span("dial-timeout", 2, "how long one attempt to connect may take"),
        span("command-timeout", 5, "how long a short command may take, connecting included"),
        span("keepalive-time", 2, "silence before a keepalive ping"),
        span("keepalive-timeout", 6, "how long a keepalive ping may stay unanswered"),
        number("max-request-bytes", "largest request in bytes (0: 2 MiB)"),
        number("max-recv-bytes", "largest answer in bytes (0: no limit)"),
        switch("insecure-transport", "speak plaintext unless certificates are given", on=True),
        switch("insecure-discovery", "accept plaintext endpoints from SRV records", on=True),
        switch("insecure-skip-tls-verify", "accept any server certificate (for tests only)"),
        text("cert", "", "file with the client's TLS certificate"),
        text("key", "", "file with the client's TLS key"),
        text("cacert", "", "file with the CA certificates that servers are checked against"),
        text("auth-jwt-token", "", "authenticate with this JWT; excludes --user and --password"),
        text("user", "", "name[:password] to authenticate with; asks for a password that is not given"),
        text("password", "", "password for --user, which then must not contain one"),
        text("discovery-srv", "", "domain whose SRV records name the endpoints", "d"),
        text("discovery-srv-name", "", "service name for --discovery-srv"),
    ]
    for flag in flags:
        flag.hidden = True
    return flags


def root() -> Command:
    """Build a new command tree. A tree cannot be reused, because its flags keep their values."""
    commands = [  # in the order in which they are suggested
        get_command(),
        put_command(),
        del_command(),
        txn_command(),
        compaction_command(),
        alarm_command(),
        archive_command(),
        defrag_command(),
        doctor_command(),
        endpoint_command(),
        top_command(),
        keys_command(),
        space_command(),
        undo_command(),
        revert_command(),
        export_command(),
        import_command(),
        ui_command(),
        move_leader_command(),
        watch_command(),
        Command("version", "Show etcdctl's version", later("commands.about", "version"), group="utility"),
        lease_command(),
        member_command(),
        snapshot_command(),
        make_mirror_command(),
        lock_command(),
        elect_command(),
        auth_command(),
        user_command(),
        role_command(),
        apply_command(),
        check_command(),
        completion_command("etcdctl", later("commands.about", "completion"), "utility"),
        downgrade_command(),
        Command("options", "List the global flags", later("commands.about", "options"), group="utility"),
        Command(
            "help [command]",
            "Explain a command",
            later("commands.about", "help_on"),
            takes=at_least(0),
            long="Explain a command; `etcdctl help [path to command]` is `etcdctl [path to command] --help`.",
            group="utility",
        ),
    ]
    return Command(
        "etcdctl",
        "The command-line client of etcd.",
        persistent=global_flags(),
        commands=commands,
        groups=GROUPS,
        hide_help=True,
    )


def get_command() -> Command:
    return Command(
        "get [options] <key> [range_end]",
        "Read a key or a range of keys",
        later("commands.kv", "get"),
        takes=Arguments(1, 2, "get command needs one argument as key and an optional argument as range_end"),
        group="kv",
        flags=[
            text("consistency", "l", "linearizable (l) or serializable (s)"),
            text("order", "", "ASCEND or DESCEND (ASCEND if only --sort-by is given)"),
            text("sort-by", "", "CREATE, KEY, MODIFY, VALUE or VERSION"),
            number("limit", "most keys to return"),
            switch("prefix", "all keys that begin with <key>"),
            switch("from-key", "all keys from <key> on, in byte order"),
            number("rev", "read the store as it was at this revision"),
            switch("keys-only", "leave the values out"),
            switch("count-only", "only count the keys"),
            switch("print-value-only", "print values without their keys (simple format)"),
            number("min-create-rev", "leave out keys created before this revision"),
            number("max-create-rev", "leave out keys created after this revision"),
            number("min-mod-rev", "leave out keys last changed before this revision"),
            number("max-mod-rev", "leave out keys last changed after this revision"),
            switch("stream", "fetch the range in pieces (RangeStream)"),
            switch(
                "history",
                "show the key's revisions, as far back as they are kept, newest first; "
                "a Go member stalls while it scans its history",
            ),
            text("from", "", "archive that tells --history who wrote (default: the members' --archive)"),
            text("archive-key-file", "", "file with the archive's encryption key"),
            text("timeline", "", "the cluster's timeline in the archive, if it is ambiguous"),
            text("decode", "", "show values as the objects they hold: k8s (Kubernetes)", choices=("k8s",)),
        ],
    )


def put_command() -> Command:
    return Command(
        "put [options] <key> <value> (<value> can also be given from stdin)",
        "Set a key",
        later("commands.kv", "put"),
        takes=Arguments(1, 2, PUT_NEEDS, surplus="too many arguments: put a value with blanks in quotes"),
        long="""Set a key.

A value that begins with '-' looks like a flag. Put '--' before it:

$ put <key> -- <value>
$ put -- <key> <value>

Without <value> and --ignore-value, the value is read from standard input:

$ cat file | put <key>
""",
        group="kv",
        flags=[
            text("lease", "0", "lease (ID in hexadecimal) to attach the key to"),
            switch("prev-kv", "return the key as it was before"),
            switch("ignore-value", "keep the key's present value"),
            switch("ignore-lease", "keep the key's present lease"),
            text("ttl", "", "attach the key to a new lease that ends after this time, such as 60s or 2h"),
        ],
    )


def del_command() -> Command:
    return Command(
        "del [options] <key> [range_end]",
        "Delete a key or the range [key, range_end)",
        later("commands.kv", "delete"),
        takes=Arguments(1, 2, "del command needs one argument as key and an optional argument as range_end"),
        group="kv",
        flags=[
            switch("prefix", "all keys that begin with <key>"),
            switch("prev-kv", "return the deleted keys"),
            switch("from-key", "all keys from <key> on, in byte order"),
            switch("range", "delete a range without the warning and its delay"),
        ],
    )


def txn_command() -> Command:
    return Command(
        "txn [options]",
        "Do several requests as one transaction",
        later("commands.txn", "txn"),
        takes=exactly(0, "txn command does not accept argument"),
        long="""Do several requests as one transaction, read from standard input.

First come conditions, then requests to do if all of them hold, then requests to do otherwise;
each list ends with an empty line:

etcdctl txn --interactive
compares:
mod("key1") > "0"

success requests (get, put, del):
put key1 "changed"

failure requests (get, put, del):
put key1 "created"
put key2 "another"
""",
        group="kv",
        flags=[switch("interactive", "ask for each part", "i")],
    )


def watch_command() -> Command:
    return Command(
        "watch [options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
        "Follow the changes of keys",
        later("commands.watch", "watch"),
        takes=Arguments(
            0, 2, "bad number of arguments (a key, a range_end, and a program after --)", then_program=True
        ),
        group="kv",
        flags=[
            switch("interactive", "read watch and progress commands from standard input", "i"),
            switch("prefix", "all keys that begin with the key"),
            number("rev", "the first revision to report"),
            switch("prev-kv", "show each key as it was before the change too"),
            switch("progress-notify", "report the current revision periodically"),
        ],
    )


def compaction_command() -> Command:
    return Command(
        "compaction [options] <revision>",
        "Discard the history before a revision",
        later("commands.kv", "compaction"),
        takes=exactly(1, "compaction command needs 1 argument"),
        group="kv",
        flags=[switch("physical", "wait until the old revisions are gone from disk")],
    )


def lease_command() -> Command:
    keys = switch("keys", "list the keys attached to the lease")
    once = switch("once", "renew once and return")
    return parent(
        "lease",
        "Grant, renew and revoke leases",
        "kv",
        [
            Command(
                "grant <ttl>",
                "Create a lease of <ttl> seconds",
                later("commands.lease", "grant"),
                takes=exactly(1, "lease grant command needs TTL argument"),
            ),
            Command(
                "revoke <leaseID>",
                "End a lease and delete its keys",
                later("commands.lease", "revoke"),
                takes=exactly(1, "lease revoke command needs 1 argument"),
            ),
            Command(
                "timetolive <leaseID> [options]",
                "Show how long a lease still lives",
                later("commands.lease", "time_to_live"),
                takes=exactly(1, "lease timetolive command needs lease ID as argument"),
                flags=[keys],
            ),
            Command("list", "List all leases", later("commands.lease", "leases")),
            Command(
                "keep-alive [options] <leaseID>",
                "Renew a lease until interrupted",
                later("commands.lease", "keep_alive"),
                takes=exactly(1, "lease keep-alive command needs lease ID as argument"),
                flags=[once],
            ),
        ],
    )


def alarm_command() -> Command:
    return parent(
        "alarm",
        "List and disarm alarms",
        "maintenance",
        [
            Command("disarm", "Disarm all alarms", later("commands.maintenance", "alarm_disarm")),
            Command("list", "List all alarms", later("commands.maintenance", "alarm_list")),
        ],
    )


def archive_command() -> Command:
    status = Command(
        "status",
        "Show how far the archive is behind, its next base and its last error",
        later("extensions.archive", "status"),
        flags=[_cluster_flag()],
    )
    base = Command("base", "Copy the database into the archive now", later("extensions.archive", "base"))
    log = Command(
        "log [options] [prefix]",
        "List who changed what and when, and mark large deletions",
        later("extensions.archive_log", "log"),
        takes=at_most(1, "log command accepts only one prefix"),
        flags=[
            text(
                "since", "", "begin at this time, as '2h' or a date (default: a day before the archive's end)"
            ),
            switch("deletions", "list only the revisions that delete keys"),
            single("by-user", "list only this user's changes"),
            text("from", "", "the archive's location (default: the members' --archive)"),
            text("archive-key-file", "", "file with the archive's encryption key"),
            text("timeline", "", "read this timeline, not the cluster's own"),
        ],
    )
    archive = parent("archive", "Look after the continuous archive", "maintenance", [status, base, log])
    archive.whole_name = True
    archive.needs_subcommand = True
    return archive


def _cluster_flag() -> Flag:
    return switch("cluster", "ask all members of the cluster, as its member list names them")


def defrag_command() -> Command:
    return Command(
        "defrag",
        "Give free space of the members' databases back to the file system",
        later("commands.maintenance", "defragment"),
        takes=BY_ENDPOINTS,
        group="maintenance",
        persistent=[_cluster_flag()],
    )


def endpoint_command() -> Command:
    return parent(
        "endpoint",
        "Ask each endpoint for its state",
        "maintenance",
        [
            Command(
                "health",
                "Check that the endpoints serve requests",
                later("commands.maintenance", "endpoint_health"),
                takes=BY_ENDPOINTS,
            ),
            Command(
                "status",
                "Show version, size, role and raft position of the endpoints",
                later("commands.maintenance", "endpoint_status"),
                takes=BY_ENDPOINTS,
                long="""Show version, size, role and raft position of the endpoints.

The simple format has one line for each endpoint: endpoint, ID, version, storage version, db size, in use,
percentage not in use, quota, is leader, is learner, raft term, raft index, raft applied index, errors,
downgrade target version, downgrade enabled.
""",
            ),
            Command(
                "hashkv",
                "Show the hash of the endpoints' key history; a Go member stalls meanwhile",
                later("commands.maintenance", "endpoint_hash_kv"),
                takes=BY_ENDPOINTS,
                persistent=[number("rev", "hash up to this revision (default: the latest)")],
            ),
        ],
        [_cluster_flag()],
    )


def top_command() -> Command:
    return Command(
        "top",
        "Watch what the cluster is doing",
        later("extensions.top", "top"),
        long="""Watch what the cluster is doing: who leads, how much is read and written, how long reads take,
how large the databases are, which connections are heavy or wait, which certificates expire soon,
and which prefixes change most. It ends with q or Ctrl-C.

Reads and writes are known where the endpoints serve their metrics. The prefixes come from a watch on
all keys, to which the server sends all changes; --prefixes=false turns it off.
""",
        group="maintenance",
        flags=[
            span("interval", 2, "time between updates", with_days=True),
            switch("once", "print one view after one interval, and end"),
            switch("prefixes", "watch all keys for the prefixes that change most", on=True),
            number("depth", "parts of a key, as / separates them, that make up its prefix", 2),
            _cluster_flag(),
        ],
        whole_name=True,  # `t` is txn in etcdctl
    )


def move_leader_command() -> Command:
    return Command(
        "move-leader <transferee-member-id>",
        "Transfer the leadership to another member",
        later("commands.members", "move_leader"),
        takes=exactly(1, "move-leader command needs 1 argument"),
        group="maintenance",
    )


def downgrade_command() -> Command:
    version = Arguments(1, 1, "TARGET_VERSION not provided", surplus="too many arguments")
    return parent(
        "downgrade",
        "Downgrade the cluster to the previous minor version",
        "maintenance",
        [
            Command(
                "validate <TARGET_VERSION>",
                "Ask whether a downgrade could be enabled now",
                later("commands.maintenance", "downgrade_validate"),
                takes=version,
            ),
            Command(
                "enable <TARGET_VERSION>",
                "Start the downgrade, so that members of that version can take over",
                later("commands.maintenance", "downgrade_enable"),
                takes=version,
            ),
            Command("cancel", "Cancel a downgrade", later("commands.maintenance", "downgrade_cancel")),
        ],
    )


def _surplus_of_member_add(args: list[str]) -> str:
    """Return the error for too many arguments, which repeats URLs. Raises Exit if one has a password."""
    if refusal := password_refusal("an argument", args):
        raise Exit(ERROR, refusal)
    hints = [f", did you mean --peer-urls={arg}" for arg in args if arg.lower().startswith("http")]
    return "too many arguments" + "".join(hints)


def member_command() -> Command:
    member_id = exactly(1, "member ID is not provided")
    learner = switch("learner", "add it as a learner, which does not vote")
    return parent(
        "member",
        "List and change the members of the cluster",
        "maintenance",
        [
            Command(
                "add <memberName> [options]",
                "Add a member",
                later("commands.members", "add"),
                takes=Arguments(1, 1, "member name not provided", surplus=_surplus_of_member_add),
                flags=[single("peer-urls", "the new member's peer URLs, separated by commas"), learner],
            ),
            Command(
                "remove <memberID>", "Remove a member", later("commands.members", "remove"), takes=member_id
            ),
            Command(
                "update <memberID> [options]",
                "Change a member's peer URLs",
                later("commands.members", "update"),
                takes=member_id,
                flags=[single("peer-urls", "the member's new peer URLs, separated by commas")],
            ),
            Command(
                "list",
                "List the members",
                later("commands.members", "list_members"),
                long="""List the members.

The simple format has one line for each member: ID, status, name, peer addresses, client addresses,
is learner.
""",
                flags=[text("consistency", "l", "linearizable (l) or serializable (s)")],
            ),
            Command(
                "promote <memberID>",
                "Make a learner a voter",
                later("commands.members", "promote"),
                takes=member_id,
            ),
            replace_command(),
        ],
    )
