"""`-w simple`: lines for people and shell scripts."""

from __future__ import annotations

import sys

from pyetcd.base.gotext import quote
from pyetcd.cli.etcdctl.formats import rows
from pyetcd.cli.etcdctl.formats.output import EndpointHealth, Printer, WatchAnswer, emit, emit_bytes
from pyetcd.proto import lite
from pyetcd.proto.key_ranges import prefix_end
from pyetcd.proto.lite import NO_KEY, KeyValue, Message

EVENT_TYPE = "mvccpb.Event.EventType"
ALARM_TYPE = "etcdserverpb.AlarmType"
PERMISSION = "authpb.Permission.Type"
READS = ("READ", "READWRITE")
WRITES = ("WRITE", "READWRITE")
ROOT = "root"


def hex_bytes(data: bytes) -> bytes:
    """Format a key or value for `--hex`: `\\x66\\x6f`."""
    return b"\\x" + data.hex(" ").encode().replace(b" ", b"\\x") if data else b""


def lease_id(lease: int) -> str:
    """Format an int64 as Go's `%016x` does."""
    return f"{lease:016x}"


class SimplePrinter(Printer):
    values_only = False

    def _lines(self, kv: KeyValue) -> tuple[bytes, ...]:
        lines = (kv.value,) if self.values_only else (kv.key, kv.value)
        return tuple(map(hex_bytes, lines)) if self.hex else lines

    def _key_values(self, kvs: list[KeyValue]) -> None:
        _emit_lines([line for kv in kvs for line in self._lines(kv)])

    def get(self, answer: Message) -> None:
        self._key_values(answer.key_values("kvs"))

    def put(self, answer: Message) -> None:
        emit("OK\n")
        if answer.has("prev_kv"):
            self._key_values([answer.key_value("prev_kv")])

    def delete(self, answer: Message) -> None:
        emit(f"{answer.number('deleted')}\n")
        self._key_values(answer.key_values("prev_kvs"))

    def txn(self, answer: Message) -> None:
        emit("SUCCESS\n" if answer.flag("succeeded") else "FAILURE\n")
        for response in answer.children("responses"):
            emit("\n")
            if response.has("response_range"):
                self.get(response.child("response_range"))
            elif response.has("response_put"):
                self.put(response.child("response_put"))
            elif response.has("response_delete_range"):
                self.delete(response.child("response_delete_range"))
            else:
                emit(f"unexpected response {response!r}\n")

    def watch(self, answer: WatchAnswer) -> None:
        lines: list[bytes] = []
        for kind, kv, prev_kv in answer.events:
            lines.append(lite.enum_name(EVENT_TYPE, kind).encode())
            if prev_kv != NO_KEY:
                lines += self._lines(prev_kv)
            lines += self._lines(kv)
        _emit_lines(lines)

    def lease_grant(self, answer: Message) -> None:
        emit(f"lease {lease_id(answer.number('ID'))} granted with TTL({answer.number('TTL')}s)\n")

    def lease_revoke(self, lease: int, answer: Message) -> None:
        emit(f"lease {lease_id(lease)} revoked\n")

    def lease_keep_alive(self, answer: Message) -> None:
        emit(f"lease {lease_id(answer.number('ID'))} keepalived with TTL({answer.number('TTL')})\n")

    def lease_time_to_live(self, answer: Message, with_keys: bool) -> None:
        lease, left, granted = (
            lease_id(answer.number("ID")),
            answer.number("TTL"),
            answer.number("grantedTTL"),
        )
        if granted == 0 and left == -1:
            emit(f"lease {lease} already expired\n")
            return
        emit(f"lease {lease} granted with TTL({granted}s), remaining({left}s)")
        if with_keys:
            emit_bytes(b", attached keys([" + b" ".join(answer.datas("keys")) + b"])")
        emit("\n")

    def leases(self, answer: Message) -> None:
        leases = answer.children("leases")
        emit(f"found {len(leases)} leases\n")
        for lease in leases:
            emit(f"{lease_id(lease.number('ID'))}\n")

    def member_list(self, answer: Message) -> None:
        self._rows(rows.member_rows(answer))

    def member_change(self, what: str, member: int, answer: Message) -> None:
        cluster = f"{answer.child('header').number('cluster_id'):16x}"
        shown = f"Member {member:16x}"
        if what == "add":
            learner = " as learner" if answer.child("member").flag("isLearner") else ""
            emit(f"{shown} added{learner} to cluster {cluster}\n")
        elif what == "remove":
            emit(f"{shown} removed from cluster {cluster}\n")
        else:
            emit(f"{shown} {'updated' if what == 'update' else 'promoted'} in cluster {cluster}\n")

    def move_leader(self, leader: int, target: int, answer: Message) -> None:
        emit(f"Leadership transferred from {leader:x} to {target:x}\n")

    def downgrade(self, what: str, answer: Message) -> None:
        emit(f"Downgrade {what} success, cluster version {answer.text('version')}\n")

    def auth_status(self, answer: Message) -> None:
        enabled = "true" if answer.flag("enabled") else "false"
        emit(f"Authentication Status: {enabled}\nAuthRevision: {answer.number('authRevision')}\n")

    def done(self, name: str, answer: Message) -> None:
        emit(f"{name}\n")

    def user_get(self, name: str, answer: Message) -> None:
        emit(
            f"User: {_name_shown(name)}\nRoles:"
            + "".join(f" {_name_shown(role)}" for role in answer.texts("roles"))
            + "\n"
        )

    def user_list(self, answer: Message) -> None:
        emit("".join(f"{_name_shown(user)}\n" for user in answer.texts("users")))

    def role_get(self, name: str, answer: Message) -> None:
        permissions = answer.children("perm")
        emit(f"Role {_name_shown(name)}\n")
        for title, kinds in (("KV Read:", READS), ("KV Write:", WRITES)):
            emit(f"{title}\n")
            if name == ROOT and not permissions:
                emit("\t[, <open ended>\n")
            for permission in permissions:
                if lite.enum_name(PERMISSION, permission.number("permType")) in kinds:
                    emit(_span_shown(permission.data("key"), permission.data("range_end")))

    def role_list(self, answer: Message) -> None:
        emit("".join(f"{_name_shown(role)}\n" for role in answer.texts("roles")))

    def alarms(self, answer: Message) -> None:
        for alarm in answer.children("alarms"):
            words = []
            if alarm.number("memberID"):
                words.append(f"memberID:{alarm.number('memberID')}")
            if alarm.number("alarm"):
                words.append(f"alarm:{lite.enum_name(ALARM_TYPE, alarm.number('alarm'))}")
            emit(" ".join(words) + "\n")

    def endpoint_health(self, healths: list[EndpointHealth]) -> None:
        for health in healths:
            if health.error:
                print(
                    f"{health.endpoint} is unhealthy: failed to commit proposal: {health.error}",
                    file=sys.stderr,
                )
            else:
                emit(f"{health.endpoint} is healthy: successfully committed proposal: took = {health.took}\n")

    def endpoint_status(self, statuses: list[tuple[str, Message]]) -> None:
        self._rows(rows.status_rows(statuses))

    def endpoint_hash_kv(self, hashes: list[tuple[str, Message]]) -> None:
        self._rows(rows.hash_rows(hashes))

    @staticmethod
    def _rows(lines: list[list[str]]) -> None:
        for line in lines:
            emit(", ".join(line) + "\n")


def _emit_lines(lines: list[bytes]) -> None:
    emit_bytes(b"\n".join([*lines, b""]))


def _name_shown(name: str) -> str:
    """Return a name as it is, or in quotes if it could forge a line or steer the terminal."""
    return name if name.isprintable() else quote(name)


def _span_shown(key: bytes, end: bytes) -> str:
    """Format a permission's key range as one line. The smallest key stays raw, as scripts know it."""
    first, last = (
        "\0" if each == b"\0" else _name_shown(each.decode("utf-8", "surrogateescape")) for each in (key, end)
    )
    if not end:
        return f"\t{first}\n"
    shown = f"\t[{first}, <open ended>" if end == b"\0" else f"\t[{first}, {last})"
    return f"{shown} (prefix {first})\n" if key and prefix_end(key) == end else f"{shown}\n"
