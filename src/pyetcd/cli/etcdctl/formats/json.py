"""`-w json`: prints each response on one line, as Go's encoding/json writes clientv3's structs.

Messages list their fields in declaration order and omit zero values. Bytes are base64. The other structs
(watch, lease, endpoint) use Go's field names and keep their zero values. `--hex` turns the IDs in member
responses into hexadecimal strings.
"""

from __future__ import annotations

from pyetcd.cli.etcdctl.formats.output import EndpointHealth, Printer, WatchAnswer, emit
from pyetcd.proto.decoding.json_text import Json, as_object, dumps, pieces
from pyetcd.proto.lite import Message


def _txn(answer: Message) -> dict[str, Json]:
    shown = as_object(answer)
    responses = answer.children("responses")
    if responses:
        shown["responses"] = [{"Response": _response(response)} for response in responses]
    return shown


def _response(response: Message) -> dict[str, Json]:
    shown = as_object(response)
    if response.has("response_txn"):
        shown["response_txn"] = _txn(response.child("response_txn"))
    return shown


def _printable(text: str) -> str:
    """Escape the characters in JSON that could steer a terminal, or reorder a line. Go leaves some raw."""
    if text.isprintable():
        return text
    import json

    return "".join(rune if rune.isprintable() else json.dumps(rune)[1:-1] for rune in text)


class JsonPrinter(Printer):
    def show(self, value: Json) -> None:
        emit(_printable(dumps(value)) + "\n")

    def get(self, answer: Message) -> None:
        for piece in pieces(answer):  # joining them would take as long as encoding the keys
            emit(piece)
        emit("\n")

    def put(self, answer: Message) -> None:
        self.show(answer)

    delete = alarms = auth_status = user_list = role_list = put

    def done(self, name: str, answer: Message) -> None:
        self.show(answer)

    user_get = role_get = done

    def txn(self, answer: Message) -> None:
        self.show(_txn(answer))

    def watch(self, answer: WatchAnswer) -> None:
        self.show(
            {
                "Header": answer.header,
                "Events": answer.events or None,
                "CompactRevision": answer.compact_revision,
                "Canceled": answer.canceled,
                "Created": False,
                "CancelReason": answer.reason,
            }
        )

    @staticmethod
    def _header(answer: Message) -> dict[str, Json]:
        return as_object(answer.child("header"))

    def lease_grant(self, answer: Message) -> None:
        lease: dict[str, Json] = {
            "ID": answer.number("ID"),
            "TTL": answer.number("TTL"),
            "Error": answer.text("error"),
        }
        self.show({**self._header(answer), **lease})

    def lease_revoke(self, lease: int, answer: Message) -> None:
        self.show(answer)

    def lease_keep_alive(self, answer: Message) -> None:
        self.show({**self._header(answer), "ID": answer.number("ID"), "TTL": answer.number("TTL")})

    def lease_time_to_live(self, answer: Message, with_keys: bool) -> None:
        lease: dict[str, Json] = {
            "id": answer.number("ID"),
            "ttl": answer.number("TTL"),
            "granted-ttl": answer.number("grantedTTL"),
            "keys": answer.datas("keys") or None,
        }
        self.show({**self._header(answer), **lease})

    def leases(self, answer: Message) -> None:
        leases = [{"id": lease.number("ID")} for lease in answer.children("leases")]
        self.show({**self._header(answer), "leases": leases})

    def member_list(self, answer: Message) -> None:
        self.show(self._members(answer) if self.hex else answer)

    def member_change(self, what: str, member: int, answer: Message) -> None:
        self.member_list(answer)

    def move_leader(self, leader: int, target: int, answer: Message) -> None:
        self.show(answer)  # also with --hex, as in etcdctl

    def downgrade(self, what: str, answer: Message) -> None:
        self.show(answer)

    @staticmethod
    def _members(answer: Message) -> dict[str, Json]:
        """Return a member response with its IDs in hexadecimal."""
        shown: dict[str, Json] = {
            "header": _hex_header(answer.child("header")) if answer.has("header") else None
        }
        if answer.has("member"):
            shown["member"] = _hex_member(answer.child("member"))
        shown["members"] = [_hex_member(member) for member in answer.children("members")]
        return shown

    def endpoint_health(self, healths: list[EndpointHealth]) -> None:
        shown: list[Json] = []
        for health in healths:
            item: dict[str, Json] = {
                "endpoint": health.endpoint,
                "health": health.healthy,
                "took": health.took,
            }
            if health.error:
                item["error"] = health.error
            shown.append(item)
        self.show(shown or None)

    def endpoint_status(self, statuses: list[tuple[str, Message]]) -> None:
        self.show([{"Endpoint": endpoint, "Status": status} for endpoint, status in statuses] or None)

    def endpoint_hash_kv(self, hashes: list[tuple[str, Message]]) -> None:
        self.show([{"Endpoint": endpoint, "HashKV": answer} for endpoint, answer in hashes] or None)


def _hex_header(header: Message) -> dict[str, Json]:
    ids: dict[str, Json] = {name: f"{header.number(name):x}" for name in ("cluster_id", "member_id")}
    return {**ids, **as_object(header), **ids}


def _hex_member(member: Message) -> dict[str, Json]:
    return {"ID": f"{member.number('ID'):x}", **{k: v for k, v in as_object(member).items() if k != "ID"}}
