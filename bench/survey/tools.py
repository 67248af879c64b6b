"""Cases of etcdctl and etcdutl. Both kinds talk to a Go member, and only the tool is measured.

Where Go's tools lack a command, their side runs the one that an operator would use instead.
"""

from __future__ import annotations

import shutil
from typing import IO

from bench.load import run
from bench.servers import GO
from bench.survey.cases import Cases, Measure, fill, key, prefix, revision, until
from bench.survey.scenes import BIG
from bench.survey.side import CaseFailed, Side
from pyetcd.proto.rpc_pb2 import RangeRequest, RangeResponse

ALL = ("--prefix", "/big/")
SNAPSHOT, FIRST_DATABASE = "saved.db", "first.db"
COPIED, ARCHIVED = 1000, 100_000  # keys under /some/, and entries


def go_member(side: Side) -> None:
    """A Go member with 100,000 keys, and its snapshot."""
    side.serve(kind=GO)
    fill(side, b"/big/", BIG)
    fill(side, b"/some/", COPIED)
    side.tool("etcdctl", "snapshot", "save", SNAPSHOT)


def ctl(*words: str, stdin: bytes = b"") -> Measure:
    return lambda side: side.tool("etcdctl", *words, stdin=stdin)


def by_kind(go: Measure, ours: Measure) -> Measure:
    return lambda side: go(side) if side.kind == GO else ours(side)


def watch(form: str, mark: bytes) -> Measure:
    """Measure a watch of all history. The output has `mark` once for each event."""

    def measure(side: Side) -> float:
        def read(output: IO[bytes]) -> None:
            left = side.scaled(BIG)
            while left > 0:
                if not (line := output.readline()):
                    raise CaseFailed("the watch has ended")
                left -= line.count(mark)

        return side.tool_until(read, "etcdctl", "watch", *ALL, "--rev=2", "-w", form)

    return measure


def export(form: str) -> Measure:
    def ours(side: Side) -> float:
        return side.tool("etcdctl", "export", "/big/", f"{next(side.serials)}.{form}")

    return by_kind(ctl("get", *ALL, "-w", "json"), ours)


def mirror(side: Side) -> float:
    target = f"/copy{next(side.serials)}/"
    counting = RangeRequest(**prefix(target.encode()), count_only=True)

    def is_copied() -> bool:
        return RangeResponse.FromString(side.rpc.ask(counting)).count == side.scaled(COPIED)

    words = ["make-mirror", "--prefix=/some/", f"--dest-prefix={target}", side.endpoint]
    return side.tool_until(lambda _: until(is_copied), "etcdctl", *words)


def importing(side: Side) -> float:
    name = f"in{next(side.serials)}"
    side.tool("etcdctl", "export", "/some/", f"{name}.etcd")
    return side.tool("etcdctl", "import", f"{name}.etcd", f"--prefix=/{name}")


def deletion(side: Side) -> float:
    fill(side, b"/gone/", 20_000)
    return side.tool("etcdctl", "del", "--prefix", "/gone/", "--prev-kv")


def restore(side: Side) -> float:
    """Restore the snapshot into the folder `restored`."""
    shutil.rmtree(side.directory / "restored", ignore_errors=True)
    return side.tool("etcdutl", "snapshot", "restore", SNAPSHOT, "--data-dir=restored")


def after_restore(*words: str) -> Measure:
    def measure(side: Side) -> float:
        restore(side)
        return side.tool("etcdutl", *words)

    return measure


def archived(side: Side) -> None:
    """A stopped member after 100,000 puts. Ours has archived them, and Go's has them in its log."""
    is_go = side.kind == GO
    side.serve("--snapshot-count=100000000" if is_go else f"--archive={side.directory}/archive")
    [member] = side.cluster.members
    if is_go:
        member.stop()
        shutil.copy(member.database, side.directory / FIRST_DATABASE)
        side.cluster.start()
    else:
        side.tool("etcdctl", "archive", "base")
    run(side.programs, member, "put-each", keys=side.scaled(ARCHIVED), clients=256, value_bytes=100)
    member.stop()


def replay_log(side: Side) -> float:
    [member] = side.cluster.members
    shutil.copy(side.directory / FIRST_DATABASE, member.database)
    side.cluster.start()
    side.connect(member.endpoint)
    try:
        if revision(side) != 1 + side.scaled(ARCHIVED):
            raise CaseFailed("the log was not replayed")
        return member.cpu_seconds()
    finally:
        member.kill()


def replay_archive(side: Side) -> float:
    flags = [f"--to-revision={1 + side.scaled(ARCHIVED)}", f"--data-dir=replayed{next(side.serials)}"]
    return side.tool("etcdutl", "snapshot", "restore", "archive", *flags)


CASES: Cases = {
    go_member: {
        "ctl-get": ctl("get", key(b"/big/", 0).decode()),
        "ctl-put": ctl("put", "a", "b"),
        "ctl-txn": ctl("txn", stdin=b'mod("a") > "0"\n\nput a c\n\nget a\n\n'),
        "ctl-lease-grant": ctl("lease", "grant", "3600"),
        "ctl-lock": ctl("lock", "lock", "true"),
        "ctl-member-list": ctl("member", "list", "-w", "table"),
        "ctl-endpoint-status": ctl("endpoint", "status", "-w", "table"),
        "ctl-endpoint-health": ctl("endpoint", "health"),
        "ctl-get-100000-simple": ctl("get", *ALL),
        "ctl-get-100000-json": ctl("get", *ALL, "-w", "json"),
        "ctl-get-100000-fields": ctl("get", *ALL, "-w", "fields"),
        "ctl-get-100000-protobuf": ctl("get", *ALL, "-w", "protobuf"),
        "ctl-get-100000-keys-only": ctl("get", *ALL, "--keys-only"),
        "ctl-get-100000-hex": ctl("get", *ALL, "--hex"),
        "ctl-keys-100000": by_kind(ctl("get", *ALL, "--keys-only"), ctl("keys", "/big/")),
        "ctl-watch-100000": watch("simple", b"PUT"),
        "ctl-watch-100000-json": watch("json", b'"kv":'),
        "ctl-del-20000-prev-kv": deletion,
        "ctl-make-mirror-1000": mirror,
        "ctl-export-100000": export("etcd"),
        "ctl-export-100000-json": export("json"),
        "ctl-export-100000-yaml": export("yaml"),
        "ctl-import-1000": by_kind(mirror, importing),
        "ctl-snapshot-save": ctl("snapshot", "save", "again.db"),
        "utl-snapshot-status": lambda side: side.tool("etcdutl", "snapshot", "status", SNAPSHOT),
        "utl-snapshot-restore": restore,
        "utl-defrag": after_restore("defrag", "--data-dir=restored"),
        "utl-hashkv": after_restore("hashkv", "restored/member/snap/db"),
    },
    archived: {"utl-archive-restore-100000": by_kind(replay_log, replay_archive)},
}
