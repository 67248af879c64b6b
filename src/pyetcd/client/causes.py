"""Puts the likely cause of a failure into words, where the text of the server or the wire does not."""

from __future__ import annotations

from collections.abc import Iterator

from pyetcd.client import errors, policy
from pyetcd.client.config import Config
from pyetcd.proto import errors as status
from pyetcd.proto.retries import TURNED_AWAY
from pyetcd.proto.splice import fields

KEYS_SHOWN_MAX = 5
KEY_BYTES_SHOWN_MAX = 200

_NOT_ETCD = "this may not be etcd's client port, or a proxy before it does not pass gRPC on"
# The first row whose words occur in the text applies.
_ALWAYS = (
    (TURNED_AWAY, "the member cannot serve, probably because its disk hangs"),
    (f"{policy.HTTP_STATUS}5", "a proxy answered, and may reach no member"),
    (policy.HTTP_STATUS, _NOT_ETCD),
    ("unknown authority", "pass the authority that signed the server's certificate as cacert"),
    ("x509: certificate is valid for", "dial one of these names, or pass it as server_name"),
    ("x509: ", ""),
    ("remote error: tls: ", "the server may want a client certificate that it trusts: check cert and key"),
    ("handshake failed", "the port may not speak TLS: try http://"),
)
_HUNG_UP = ("error reading from server", "broken pipe", "the stream is closed")
_SPAN_FIELDS = {"Range": (1, 2), "DeleteRange": (1, 2), "Put": (1, 0), "Compare": (3, 64)}  # key and end
_OPERATIONS = {1: "Range", 2: "Put", 3: "DeleteRange", 4: "Txn"}  # the fields of RequestOp


def of_endpoint(text: str, *, speaks_tls: bool, has_answered: bool) -> str:
    """Return the text of an endpoint's failure, with a hint if there is one."""
    hint = next((hint for words, hint in _ALWAYS if words in text), "")
    if not (hint or has_answered) and any(words in text for words in _HUNG_UP):
        tls = "the server may want cert and key" if speaks_tls else "the port may expect TLS: try https://"
        hint = f"{tls}; or {_NOT_ETCD}"
    return f"{text} ({hint})" if hint else text


def of_refusal(error: errors.EtcdError, config: Config, method: str, request: bytes) -> errors.EtcdError:
    """Add to `error` who was refused what. `request` is the encoded request of `method`, such as `Put`."""
    if isinstance(error, errors.PermissionDenied):
        owner = "token" if config.token else "certificate"
        user = f"user {config.user!r}" if config.user else f"the user of the {owner}"
        spans = list(dict.fromkeys(_spans(method, request)))
        keys = ", ".join(spans[:KEYS_SHOWN_MAX]) + (", ..." if len(spans) > KEYS_SHOWN_MAX else "")
        error.explain(f"{user} lacks a permission for {method}" + (f" on {keys}" if keys else ""))
    elif error.message == status.USER_EMPTY.message:
        error.explain("authentication is on: pass user and password")
    elif error.message == status.AUTH_FAILED.message:
        error.explain(f"as user {config.user!r}")
    elif error.code == status.UNIMPLEMENTED:
        error.explain(f"no endpoint knows {method}: the server is too old, or is not etcd")
    return error


def _spans(kind: str, message: bytes) -> Iterator[str]:
    """Describe each key or range that a message names."""
    if kind == "Txn":
        for number, part in _parts(message):
            if number == 1:
                yield from _spans("Compare", part)
            else:
                for field, operation in _parts(part):
                    yield from _spans(_OPERATIONS.get(field, ""), operation)
    elif kind == "Watch":
        for _, creation in _parts(message):
            yield from _spans("Range", creation)
    elif kind in _SPAN_FIELDS:
        parts = dict(_parts(message))
        key, end = (parts.get(number, b"") for number in _SPAN_FIELDS[kind])
        yield f"[{_shown(key)}, {_shown(end)})" if end else _shown(key)


def _parts(message: bytes) -> list[tuple[int, bytes]]:
    return [(number, message[at:end]) for number, wire_type, at, end in fields(message) if wire_type == 2]


def _shown(key: bytes) -> str:
    return repr(key[:KEY_BYTES_SHOWN_MAX].decode(errors="backslashreplace"))
