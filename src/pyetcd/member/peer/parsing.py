"""Parses the responses of other members. They are untrusted, so a bad one raises CallFailed."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping, Sequence
from typing import Final

from google.protobuf.message import DecodeError

from pyetcd.base.gotext import parse_uint
from pyetcd.member.peer.answers import (
    BadAnswer,
    BadClusterId,
    CallFailed,
    Response,
)
from pyetcd.member.peer.headers import header
from pyetcd.member.peer.protocol import (
    CLUSTER_ID,
    DATABASE_BYTES,
)
from pyetcd.proto import strict
from pyetcd.proto.kv_pb2 import KeyValue
from pyetcd.proto.lease_pb2 import LeaseInternalResponse
from pyetcd.proto.rpc_pb2 import (
    LeaseKeepAliveResponse,
    RangeResponse,
    ResponseHeader,
)
from pyetcd.store.cluster.members import BadMember, Member, from_fields

ANSWER_BYTES_MAX: Final = 4 << 20
SHORT_ANSWER_BYTES_MAX: Final = 64 << 10


def shown(body: bytes) -> str:
    """Truncate a response body for use in an error text."""
    return body[:1000].decode("utf-8", "replace")


def parse_json(body: bytes, bytes_max: int) -> object:
    if len(body) > bytes_max:
        raise BadAnswer(f"the answer has {len(body)} bytes, more than {bytes_max}")
    try:
        found: object = json.loads(body.decode("utf-8", "replace"))
    except (ValueError, RecursionError) as error:
        raise BadAnswer(f"the answer is not JSON: {error}") from None
    return found


def fields_of(found: object) -> Mapping[str, object]:
    """Return an object's fields as Go reads them: names ignore case, and null counts as absent."""
    if not isinstance(found, dict):
        raise BadAnswer(f"the answer is a JSON {type(found).__name__}, not an object")
    return {str(name).lower(): value for name, value in found.items() if value is not None}


def text_field(found: Mapping[str, object], name: str) -> str:
    value = found.get(name, "")
    if not isinstance(value, str):
        raise BadAnswer(f"{name} is a {type(value).__name__}")
    return value


def integer_field(found: Mapping[str, object], name: str, allowed: range) -> int:
    value = found.get(name, 0)
    if type(value) is not int or value not in allowed:
        raise BadAnswer(f"{name} is not an integer in the allowed range")
    return value


def parse_members(found: object) -> Sequence[Member]:
    if found is None:  # Go's empty list
        return ()
    if not isinstance(found, list):
        raise BadAnswer(f"the answer is a JSON {type(found).__name__}, not a list")
    try:
        return tuple(from_fields(each)[0] for each in found)
    except BadMember as error:
        raise BadAnswer(f"the answer has an invalid member: {error}") from None


def parse_round_trips(found: object) -> Mapping[int, Sequence[float]]:
    round_trips = {}
    for id, times in fields_of(found).items():
        if not isinstance(times, list) or not all(type(each) is float and each >= 0 for each in times):
            raise CallFailed(f"the round trips to {id} are not a list of seconds")
        try:
            round_trips[parse_id(id)] = times
        except ValueError as error:
            raise CallFailed(str(error)) from None
    return round_trips


def parse_range(found: Mapping[str, object]) -> RangeResponse:
    """Convert the gateway's JSON, which has numbers as text. Raises ValueError or CallFailed."""

    def number(fields: Mapping[str, object], name: str) -> int:
        return int(text_field(fields, name) or 0)

    listed = found.get("kvs", [])
    if not isinstance(listed, list):
        raise ValueError("kvs is not a list")
    kvs = [
        KeyValue(
            key=base64.b64decode(text_field(kv, "key")),
            value=base64.b64decode(text_field(kv, "value")),
            create_revision=number(kv, "create_revision"),
            mod_revision=number(kv, "mod_revision"),
            version=number(kv, "version"),
            lease=number(kv, "lease"),
        )
        for kv in map(fields_of, listed)
    ]
    told = fields_of(found.get("header", {}))
    numbers = {name: number(told, name) for name in ("cluster_id", "member_id", "revision")}
    return RangeResponse(header=ResponseHeader(**numbers), kvs=kvs)


def database_bytes_of(response: Response) -> int:
    try:
        return int(header(response.headers, DATABASE_BYTES.lower()))
    except ValueError:
        return 0


def seconds_of(response: Response, name: str) -> float:
    """Read a header such as "2.5". Return 0 if it is absent or malformed."""
    text = header(response.headers, name.lower())
    return float(text) if text.replace(".", "", 1).isdecimal() else 0.0


def cluster_id_of(response: Response) -> int:
    text = next((value for name, value in response.headers if name.lower() == CLUSTER_ID.lower()), "")
    try:
        return parse_id(text)
    except ValueError as error:
        raise BadClusterId(text, str(error)) from None


def parse_id(text: str) -> int:
    """Parse a hexadecimal ID as Go's strconv does, or raise ValueError with Go's text."""
    return parse_uint(text, base=16)


def parse_message[M: (LeaseKeepAliveResponse, LeaseInternalResponse)](kind: type[M], body: bytes) -> M:
    try:
        return strict.parse(kind, body)
    except DecodeError as error:
        raise CallFailed(f'lease: {error}. data = "{shown(body)}"') from None
