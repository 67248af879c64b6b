"""The interface of the native crate: the wire (gRPC and HTTP), the log thread, CRC-32C and page lookups.

The crate knows etcd's log frames, bbolt's pages and revision keys, but nothing of Raft, transactions, leases
or users. Only `Guarded` calls back into Python: the loop watches `Wake.fileno()` and drains events. Unless
noted otherwise, methods are called from the loop's thread and return at once. `Channel` is for command-line
programs, and blocks with the GIL released.
"""

from array import array
from collections.abc import Callable, Sequence
from typing import Any, Final, final

# The kinds of events. Compiled modules copy these numbers, and a test compares them with the crate's.
UNARY: Final = 0  # a whole unary request; answer with reply_many or finish_many
OPEN: Final = 1  # a stream was opened (no payload)
MESSAGE: Final = 2  # one message of an open stream
HALF_CLOSE: Final = 3  # the peer has finished sending; this ends a dialled call, but not a served one
CANCEL: Final = 4  # the client or the connection is gone; the call is dead, and later sends are dropped
WRITABLE: Final = 5  # the backlog of a stream fell below Limits.stream_backlog_bytes again
HTTP: Final = 6  # a plain HTTP request with its body (but see streamed_paths); answer with http_reply
RESPONSE: Final = 7  # the answer to a request we dialled; ends the call unless it has stream=True
FAILED: Final = 8  # a dialled call has failed and is dead; the payload is Go's error text
# A connection was rejected, so there is no call. The payload has five fields joined by zero bytes: client
# address, requested server name, the certificate's addresses and DNS names (both joined by commas), and
# reason.
REJECTED: Final = 9
PANICKED: Final = 10  # the wire has survived a panic, and ended the call it hit; the payload is its text

# Catch these where a failure must stay in its call. `Exception` alone would let a panic of the crate pass,
# because PyO3 derives that from BaseException.
FAILURES: Final[tuple[type[Exception], ...]]

Body = bytes | Sequence[bytes]  # parts are written one after the other, never joined in Python
# kind, call, method, payload, meta
Event = tuple[int, int, int, bytes | HttpRequest | HttpResponse | None, Meta | None]

@final
class Wake:
    """An eventfd that becomes readable when the wire or the log thread has something for the loop."""

    def __init__(self) -> None: ...
    def fileno(self) -> int: ...
    def clear(self) -> None:
        """Make it unreadable again; call before draining."""

@final
class Meta:
    """The metadata of a call. Calls on one connection share the object while their headers are equal.

    Construct one directly for a call that did not arrive over gRPC.
    """

    def __init__(
        self,
        *,
        peer: str,
        authority: str,
        headers: Sequence[tuple[str, str]],
        timeout_seconds: float | None = ...,
        certificate_names: Sequence[str] = ...,
        beside: Meta | None = ...,  # a call on whose connection this one's responses are counted
    ) -> None:
        """`headers` has lower-case names and latin-1 values. Raise ValueError for an invalid header."""
    def header(self, name: str) -> str | None:
        """The first value of a header, by its lower-case name. This is much cheaper than `headers`."""
    @property
    def token(self) -> str | None:
        """The `token` metadata value, else `authorization`, or None."""
    @property
    def timeout_seconds(self) -> float | None:
        """The caller's grpc-timeout, or None."""
    @property
    def peer(self) -> str:
        """Address of the client, `127.0.0.1:40000`, or `@` for a Unix socket."""
    @property
    def connection(self) -> int:
        """Tells the clients' connections apart. Except for Unix sockets, it follows from `peer`."""
    @property
    def is_secure(self) -> bool:
        """Whether the connection uses TLS."""
    @property
    def authority(self) -> str: ...
    @property
    def common_name(self) -> str:
        """The name in the client's verified certificate, or "". Of several it is the last, as in Go."""
    @property
    def certificate_names(self) -> Sequence[str]:
        """`common_name` as the constructor takes it: a list, which is empty if there is no name."""
    @property
    def headers(self) -> Sequence[tuple[str, str]]:
        """All request headers (metadata), lower-case names, in order; binary values decoded as latin-1."""

@final
class HttpRequest:
    """Payload of an HTTP event."""

    method: str
    target: str  # path with query, as sent
    headers: Sequence[tuple[str, str]]  # lower-case names
    body: bytes
    cut_bytes: int  # if not 0, the body was dropped on reaching this size; see Limits.cut_prefixes

@final
class HttpResponse:
    """Payload of a RESPONSE event."""

    status: int
    headers: Sequence[tuple[str, str]]  # lower-case names
    body: bytes  # whole; empty when the call was dialled with stream=True

@final
class Limits:
    """The wire's limits. Sizes are in bytes and times in seconds; 0 turns an optional limit off."""

    @property
    def response_bytes(self) -> int: ...
    @property
    def read_ahead_bytes(self) -> int: ...
    def __init__(
        self,
        *,
        recv_message_bytes: int = ...,  # a larger gRPC message: ResourceExhausted with grpc-go's text
        http_body_bytes: int = ...,  # for a request body that is not streamed
        answer_bytes: int = ...,  # for the response to a dialled call, unless it is streamed
        concurrent_streams: int = ...,  # per HTTP/2 connection; 0 announces no limit and allows 200,000
        header_timeout: float = ...,
        handshake_timeout: float = ...,
        stalled_timeout: float = ...,  # what stands still for this long may be ended to free memory
        keepalive_interval: float = ...,  # we ping an idle connection; 0 = never
        keepalive_timeout: float = ...,
        keepalive_min_time: float = ...,  # a client that pings more often gets GOAWAY ENHANCE_YOUR_CALM
        stream_backlog_bytes: int = ...,  # a stream whose unsent bytes pass this is "full" until WRITABLE
        max_pending_events: int = ...,  # undrained events; beyond it reading from sockets stops
        header_bytes: int = ...,
        connections: int = ...,  # at once; an idle one makes way for a new one; 0 = no limit
        calls_make_way: bool = ...,  # a busy one does too, for a port whose calls are all short
        held_bytes: int = ...,
        request_bytes: int = ...,
        response_bytes: int = ...,
        read_ahead_bytes: int = ...,
        http_rules_over_tls: bool = ...,
        cut_prefixes: Sequence[str] = ...,
        tripwire: str | None = ...,
    ) -> None:
        """`held_bytes` bounds the memory of all connections' unanswered requests and unsent plain responses.
        Beyond a quarter of it, a connection's requests are refused. Beyond all of it, the one that holds most
        is closed.

        `request_bytes` bounds unanswered requests above 1 KiB without refusing any: flow control makes the
        heaviest connections wait. Beyond `response_bytes`, streams that are not read are ended; if it is 0,
        beyond 16 MiB on their connection. A stream is full at 16 KiB while its connection holds more than is
        left of `read_ahead_bytes`.

        With `http_rules_over_tls`, a TLS listener for both gRPC and HTTP behaves as Go's net/http does: the
        keepalive limits do not apply, and gRPC requests must be well-formed HTTP/2 too.

        A body above `http_body_bytes` gets status 413, unless its path starts with one of `cut_prefixes`.
        Then the request is delivered without it.

        `tripwire` is for tests: the wire panics at a request with this path, or a status with this message.
        """

def check_revocation_file(path: str) -> None:
    """Raise ValueError unless the file holds revocation lists that `Tls` can use."""

@final
class Tls:
    """The TLS settings of a listener. Certificates and keys are PEM; unusable ones raise ValueError.

    * `client_auth` requires client certificates, and defaults to True if `client_ca` is given. Without
      `client_ca`, the system's certificate authorities are trusted.
    * `crl_file` is a revocation list, checked at each handshake. While it is unreadable, every client with a
      certificate is rejected.
    * The client's certificate must have one of `allowed_cns` or `allowed_hostnames`, if any are given.
    * `check_address` requires the client to connect from a host that its certificate names.
    * `cipher_suites` holds the numbers of TLS 1.2 suites. `min_version` and `max_version` are 12 or 13.
    """

    def __init__(
        self,
        cert_chain: bytes,
        key: bytes,
        client_ca: bytes | None = ...,
        *,
        client_auth: bool | None = ...,
        crl_file: str | None = ...,
        allowed_cns: Sequence[str] = ...,
        allowed_hostnames: Sequence[str] = ...,
        check_address: bool = ...,
        cipher_suites: Sequence[int] = ...,
        min_version: int = ...,
        max_version: int = ...,
    ) -> None: ...
    def replace(self, other: Tls) -> None:
        """Use `other` for new connections. Open ones stay, unless its list or its authorities refuse them."""

@final
class ClientTls:
    """The TLS settings for dialling. Certificates and keys are PEM; unusable ones raise ValueError.

    Without `ca`, the system's certificate authorities are trusted. The server's certificate must name
    `server_name`, which defaults to the target's host. Connections are pooled by object identity, so make one
    object for each certificate. `crl` is the content of a revocation list. If it is unusable, every new
    connection fails.
    """

    def __init__(
        self,
        *,
        ca: bytes | None = ...,
        cert: bytes | None = ...,
        key: bytes | None = ...,
        server_name: str | None = ...,
        insecure_skip_verify: bool = ...,
        allowed_cns: Sequence[str] = ...,  # as in Tls, for the server's certificate
        allowed_hostnames: Sequence[str] = ...,
        cipher_suites: Sequence[int] = ...,
        min_version: int = ...,
        max_version: int = ...,
        crl: bytes | None = ...,
    ) -> None: ...
    def replace(self, other: ClientTls) -> None:
        """As `Tls.replace`, for the connections that `Server.dial` opens."""

@final
class Server:
    """Serves gRPC, HTTP/1.1 and HTTP/2 (ALPN or prior knowledge) on all its listeners.

    When a gRPC call's deadline passes, the wire ends it with CANCEL, even if the client stays silent.

    * `methods` pairs each full gRPC path (`/etcdserverpb.KV/Range`) with True if either side streams. Events
      identify a method by its index in this list. The wire answers unknown methods with Unimplemented.
    * `reply_many` and `finish_many` report unary calls slower than `slow_seconds`; 0 reports none.
    * `duration_bounds` holds the upper bounds of the call duration buckets, in seconds.
    * `caller_header` names a request header by whose value calls are counted.
    * A plain request to one of `streamed_paths` (ignoring the query) produces its HTTP event as soon as its
      head arrives. The body follows as MESSAGE events and a HALF_CLOSE, or a CANCEL if it breaks off. Call
      `consumed` for every MESSAGE.
    * `local_address` is the source IP address of outgoing connections.
    * `threads` (1 to 4) share the connections beyond the first eight. Each has its own bound on undrained
      events. Events keep their order within a connection, not between connections.
    """

    def __init__(
        self,
        wake: Wake,
        methods: Sequence[tuple[str, bool]],
        limits: Limits,
        *,
        slow_seconds: float = ...,
        duration_bounds: Sequence[float] = ...,
        caller_header: str = ...,
        streamed_paths: Sequence[str] = ...,
        local_address: str | None = ...,
        threads: int = ...,
    ) -> None: ...
    def message_bytes(self) -> tuple[int, int]:
        """Bytes of gRPC messages received and sent so far, without their framing."""
    def call_counts(self) -> list[tuple[int, int, int, int, list[int], list[int], float]]:
        """Return one row of counters for each method, in the order of `methods`.

        The fields are: calls started, messages received, messages sent, streams whose client has stopped
        sending, calls by gRPC code (0 to 16), calls by duration (one bucket more than there are bounds), and
        total seconds. Calls refused before they begin (unknown method, oversized unary message) are not
        counted.
        """
    def caller_counts(self) -> list[tuple[str, int, int]]:
        """Return the unary calls and streams started, by caller header (`unknown` if it was missing)."""
    def refusals(self) -> list[tuple[str, int, str]]:
        """Return the wire's refusals that no other counter covers: reason, count, latest client address."""
    def waits(self) -> list[tuple[str, int, str]]:
        """Like `refusals`, for the waits that the wire has imposed."""
    def stalled_seconds(self, call: int) -> float:
        """For how long a stream's client has taken none of its unsent bytes; infinite for a dead call."""
    def held_bytes(self) -> tuple[int, int]:
        """The size of unanswered requests (see `Limits.request_bytes`) and of unsent responses."""
    def unsent_bytes(self, meta: Meta, only_small: bool = ...) -> int:
        """The part of those responses that belongs to the connection of `meta`, or only its small replies."""
    def heaviest(self, most: int) -> list[tuple[int, str, int, int, int, int, int]]:
        """Return the connections that hold most, and after them those that have moved most.

        The fields are: `Meta.connection`, `Meta.peer`, the bytes received and sent so far, its two parts of
        `held_bytes`, and the number of its requests that may not be sent yet.
        """
    def certificates(self) -> list[tuple[str, int]]:
        """Return the common names of the open connections, each with its certificates' earliest expiry."""
    def listen(
        self,
        descriptor: int,
        tls: Tls | None = ...,
        also_plain: bool = ...,
        grpc: bool = ...,
        http: bool = ...,
        removes_file: bool = ...,
    ) -> None:
        """Take over a listening TCP or Unix socket and start accepting.

        `also_plain` serves TLS and plaintext on one port. `removes_file` deletes a Unix socket's file when
        the listener closes.
        """
    def drain(self, max_events: int) -> list[Event]:
        """Return up to `max_events` events. A shorter list means that the queue is empty.

        Only UNARY, OPEN and HTTP carry `meta`. Calls that are already cancelled or expired are left out.
        """
    def reply_many(self, replies: Sequence[tuple[int, Body]]) -> list[tuple[Event, int, float]]:
        """Finish unary calls with OK and a message, skipping dead calls.

        Return the slow calls, each as its event, its index in `replies` and its duration in seconds.
        An invalid body fails its call, and raises TypeError once the other replies have left.
        """
    def reply_in_parts(self, call: int, message_bytes: int, answers_write: bool = ...) -> None:
        """Begin the reply to a unary call, whose message has exactly this size. It goes on like a stream:
        `send_many` adds raw parts, and `finish_many` ends it. A wrong total fails it. With
        `answers_write`, the last resort ends it with a status, because a refused stream would be repeated.

        Raise ValueError if gRPC cannot carry so large a message.
        """
    def finish_many(self, ends: Sequence[tuple[int, int, str]]) -> list[tuple[Event, int, float]]:
        """Finish calls with `(call, gRPC code, message)`, and return the slow unary ones.

        For a dialled call, code 0 ends the request body and the response is still to come. Any other code
        aborts the call without further events.
        """
    def send_many(self, messages: Sequence[tuple[int, Body]]) -> list[int]:
        """Queue one message on each stream; returns each stream's unsent bytes (-1: the call is dead).

        For a full stream the result exceeds `Limits.stream_backlog_bytes`, even if less is unsent.
        """
    def send_part(self, call: int, data: Body, message_bytes: int) -> int:
        """Like `send_many`, for a part of one message of a gRPC stream that has had a message before.

        The first part comes with the size of the whole message, and the others with 0. Send nothing else
        until it is complete. If the stream is finished before that, its client sees Unavailable.
        """
    def send_fanout(self, calls: Sequence[int], body: Body) -> list[int]:
        """Like `send_many`, for one message whose memory all the streams share."""
    def hold(self) -> None:
        """Stop waking the wire's threads for a few commands, because more will follow before `release`."""
    def release(self) -> None: ...
    def http_reply(
        self, call: int, status: int, headers: Sequence[tuple[str, str]], body: Body, end: bool = ...
    ) -> None:
        """Answer a plain HTTP request.

        With end=False, `send_many` writes further parts and `finish_many` ends the body. A code other than 0
        aborts it, so the client sees that it is incomplete.

        Over HTTP/1.1, status 101 with end=False takes over the connection. The client's bytes then arrive as
        MESSAGE events (call `consumed` for them), followed by HALF_CLOSE or CANCEL. `send_many` writes raw
        bytes, and `finish_many` closes the connection once they are sent.
        """
    def consumed(self, call: int, count: int, kept: int = ...) -> None:
        """Acknowledge `count` bytes of a streamed request body. The wire reads only about 1 MiB ahead, so a
        slow disk slows the sender down. `kept` is how much of the body the caller still holds in memory."""
    def dial(
        self,
        target: str,  # "host:port" or "unix:path"
        method: str,
        path: str,  # with its query
        headers: Sequence[tuple[str, str]],
        body: Body = ...,
        *,
        tls: ClientTls | None = ...,
        stream: bool = ...,
        upload: bool = ...,
        connect_timeout: float = ...,
        idle_timeout: float = ...,
        timeout: float = ...,
    ) -> int:
        """Start an HTTP/1.1 request and return its call ID. The call ends with RESPONSE or FAILED.

        An invalid method, path or header raises ValueError. An invalid target is reported by FAILED.

        With `stream`, RESPONSE carries only the head. The body follows as MESSAGE events (chunks that arrive
        together are joined), then HALF_CLOSE or FAILED. Reading pauses while Python does not drain.

        With `upload`, the body is chunked: `send_many` adds raw parts, with the usual backlog and WRITABLE,
        and `finish_many` ends it. An early response is delivered and ends the call.

        Connections are pooled, except those of streams and uploads. If a pooled one turns out to be closed,
        an unsent or safe request (GET, HEAD, OPTIONS, TRACE) is retried on a new one. Any other request fails
        and may have taken effect; it is never sent twice. A reason that starts with `dial ` means that
        nothing was sent.

        Timeouts are in seconds, and 0 means none. `connect_timeout` covers the TCP handshake, `idle_timeout`
        a period without traffic, and `timeout` the whole call. TLS has the limits' `handshake_timeout`. An
        upload that waits for `send_many` is not idle. The Host header defaults to the target.
        """
    def hang_up(self, call: int) -> None:
        """Abort a dialled or served call without further events. This closes its connection, or resets its
        HTTP/2 stream."""
    def connections(self) -> int: ...
    def stop_accepting(self) -> None: ...
    def ask_to_reconnect(self, call: int, age_seconds: float) -> None:
        """Send GOAWAY on a call's HTTP/2 connection, once that is so old. Its open calls go on."""
    def ask_all_to_reconnect(self) -> None:
        """Send GOAWAY on every present HTTP/2 connection. Their open calls go on."""
    def say_goodbye(self) -> None:
        """Ask every client to send new requests elsewhere (GOAWAY). Requests in flight still arrive and must
        be answered; `is_settled` tells when they are done."""
    def is_settled(self) -> bool:
        """After `say_goodbye`: return whether only streams remain and no new request can arrive."""
    def shutdown(self, grace_seconds: float) -> None:
        """Send GOAWAY, give calls in flight `grace_seconds` to finish, then close all connections.

        This blocks with the GIL released, so drain and answer pending calls first.
        """

@final
class Appender:
    """A thread that writes and fsyncs, so that the loop never waits for a disk and the fsync never waits
    for the GIL."""

    def __init__(self, wake: Wake) -> None: ...
    def append(self, fd: int, offset: int, data: Body, sync: bool = ...) -> int:
        """Queue pwrite(fd, data, offset), then fdatasync when `sync`. Returns a sequence number, 1, 2, 3 …
        Appends queued while an fsync runs share the next one."""
    def completed(self) -> int:
        """Return the highest sequence number up to which all appends are written, and synced if requested.

        After a failed write or sync this always raises OSError, and later appends are never written.
        """
    def sync_seconds(self) -> list[float]:
        """Durations of the fdatasync calls since the last time asked (at most the latest 4096)."""
    def write_seconds(self) -> list[float]:
        """Durations of the pwrite calls since the last time asked (at most the latest 4096)."""
    def close(self) -> None:
        """Finish what is queued and stop the thread."""

@final
class Guarded:
    """A method that calls `function`. If that raises, it calls `on_error` with the instance, and raises too.

    Unlike a `try` in `function`, this covers its start, where Python runs pending signal handlers.
    """

    def __init__(self, function: Callable[..., Any], on_error: Callable[[Any], object]) -> None: ...
    def __call__(self, *arguments: object, **options: object) -> Any: ...
    def __get__(self, instance: object, kind: type | None = None, /) -> Callable[..., Any]: ...

def usable_cores() -> int:
    """The cores that this process may use, by its affinity and its cgroup's quota (rounded down)."""

def untrack(items: list[Any] | dict[Any, Any]) -> None:
    """Hide a list or a dictionary from the cycle collector."""

def plain_pem(file: bytes) -> bytes:
    """Normalize a PEM file for other libraries: UTF-8, no byte order mark, trimmed lines. The classes of this
    module do that themselves."""

def _authority_certificates(file: bytes) -> list[bytes]:
    """Return the certificates of a CA file in DER, as this module's classes choose them: under any label, and
    without those that have OpenSSL's trust attributes. A block labelled CERTIFICATE is not checked."""

def memory_file() -> int:
    """Open a new file that lives in memory, and return its descriptor. Only Linux has this."""

def write_back(fd: int, offset: int, length: int) -> None:
    """Advise the system to start writing a range to disk. Its pages stay in memory."""

def fallocate(fd: int, length: int) -> None:
    """Reserve the first `length` bytes of a file, extending it if necessary. Raise OSError if that fails or
    is unsupported; there is no fallback to writing zeros."""

class Cache:
    """Bytes by number, in two generations of bounded size. Numbers beyond 64 bits are never cached."""

    def __init__(self, generation_bytes: int) -> None: ...
    def put(self, number: int, value: bytes) -> None: ...
    def get(self, number: int) -> bytes | None: ...
    def get_many(self, numbers: list[int]) -> list[bytes | None]: ...
    def clear(self) -> None: ...
    def size_bytes(self) -> int: ...

def sharded_values(parts: list[dict[bytes, int]], keys: list[bytes]) -> list[int]:
    """`[parts[hash(key) % len(parts)][key] for key in keys]`. A subclass of bytes raises TypeError."""

def sorted_bytes(items: list[bytes]) -> list[bytes]:
    """`sorted(items)`, with fewer cache misses."""

def split_numbers(numbers: list[int], shift: int, separator: int) -> list[bytes] | None:
    """Encode each number as a key, as in `store.mvcc.revision`. Return None if one exceeds 64 bits."""

def joined_numbers(keys: list[bytes], shift: int, separator: int) -> list[int]:
    """Undo `split_numbers`. A key that it cannot have made yields 0."""

def flat_messages(
    data: bytes, at: int, tag: int, columns: bytes
) -> tuple[list[tuple[bytes | int, ...]], int]:
    """Decode the repeated field `tag` from `at` on, each message as a tuple of the fields tagged `columns`.

    Stop before anything unknown or malformed, and also return that position."""

def delimited(tag: bytes, items: Sequence[bytes]) -> bytes:
    """Join `items` as a repeated protobuf field: each follows `tag` and its length."""

def delimited_without(tag: bytes, items: Sequence[bytes], columns: bytes, omitted: int) -> bytes | None:
    """Like `delimited`, but leave the field with the tag `omitted` out of each item.

    Return None if an item is malformed or has a tag that is not among `columns`.
    """

def trimmed(message: bytes, rules: dict[int, Any], count: int) -> bytes:
    """Copy a protobuf message, and treat its length-delimited fields by the `rules` for their numbers.

    A dictionary has the rules for a nested message. True drops the field's first `count` bytes, and False the
    whole field. Raise ValueError if the message is malformed.
    """

def log_frames(head: bytes, tag: bytes, bodies: Sequence[bytes], crc: int) -> tuple[bytes, int]:
    """Frame each body for the log, behind `head`, the rolling checksum and `tag`. Return the last one too."""

def leaf_page(
    page_id: int, keys: Sequence[bytes], values: Sequence[bytes], flags: Sequence[int] | None, overflow: int
) -> bytes:
    """Encode a leaf page without padding. If `flags` is None, all flags are 0."""

def branch_page(page_id: int, keys: Sequence[bytes], children: Sequence[int], overflow: int) -> bytes:
    """Encode a branch page without padding."""

def branch_items(page: bytes, count: int) -> tuple[list[bytes], list[int]]:
    """Decode keys and children, like `leaf_items`."""

def leaf_items(page: bytes, count: int) -> tuple[list[bytes], list[bytes], list[int]]:
    """Decode keys, values and flags. Raise ValueError if `count` exceeds the page. Items are cut off at the
    page's end, and once they are twice its length together."""

def is_plain_leaf(page: bytes, count: int, low: bytes, high: bytes | None) -> bool:
    """Return whether a leaf is sound, has no flags, and its keys ascend within [low, high)."""

def fnv64a(data: bytes) -> int:
    """FNV-1a with 64 bits."""

def crc32c(data: bytes | bytearray | memoryview, crc: int = ...) -> int:
    """CRC-32C (Castagnoli) of `data`, continued from `crc`."""

def crc_of_rows(rows: Sequence[tuple[bytes, bytes]], crc: int) -> int:
    """CRC-32C of the keys and values of `rows`, one after the other, continued from `crc`."""

def sums_of(data: bytes, page_size: int) -> list[int]:
    """The CRC-32C of each page in `data`."""

class Map:
    """A read-only memory map of the first `length` bytes of a file.

    Slicing returns bytes, and blocks the whole interpreter if a page is not resident. The constructor and
    `grow` raise ValueError if `length` is 0 or exceeds the file. So does reading the map in a forked child.
    """

    def __init__(self, fd: int, length: int) -> None: ...
    def __len__(self) -> int: ...
    def __getitem__(self, part: slice, /) -> bytes: ...
    def __buffer__(self, flags: int, /) -> memoryview: ...
    def grow(self, length: int) -> None:
        """Extend the map without waiting for the disk."""
    def absent(self, pages: Sequence[int], page_bytes: int) -> list[int]:
        """Return the `pages` that are not resident."""
    def tails(self, pages: Sequence[int], page_bytes: int) -> list[int]:
        """Return the overflow pages that the headers of resident `pages` claim, each up to the next one."""
    def has(self, first: int, count: int, page_bytes: int, free: bytearray) -> bool:
        """Return whether `count` pages from `first` on are resident (6 ns each). Pages marked in `free`,
        which has one byte for each page, are ignored."""
    def fetch(self, pages: Sequence[int], page_bytes: int) -> None:
        """Load these pages into memory without the GIL. Call this from a worker thread."""
    def read(self, offset: int, length: int) -> bytes:
        """Read up to `length` bytes without the GIL. Call this from a worker thread."""

type _Bounds = tuple[bytes, bytes | None, int, int]  # start, end, limit, bytes_max

def scan_rows(
    map: Map, page_bytes: int, root: int, bounds: _Bounds, sums: array[int] | None
) -> list[tuple[bytes, bytes]] | int:
    """Do the work of `Pages.scan` in a bbolt B+tree. Return the number of a page if that is corrupt."""

def scan_joined(
    map: Map, page_bytes: int, root: int, bounds: _Bounds, sums: array[int] | None
) -> tuple[bytes, bytes] | int:
    """Like `scan_rows`, but return all keys and values joined, and the last key."""

def take_leaves(
    map: Map,
    page_bytes: int,
    visits: list[tuple[int, bytes, bytes | None]],
    used: bytearray,
    sums: array[int],
    are_known: bool,
) -> tuple[list[tuple[int, bytes, bytes | None]], int]:
    """Mark the pages (number, low, high) in `used` that are new and pass `is_plain_leaf`.

    Return the others, and the number of marks.
    Checksums must match `sums` if they `are_known`, and are else stored there. This releases the GIL.
    """

def find_many(
    map: Map, page_bytes: int, root: int, keys: Sequence[bytes], sums: array[int] | None
) -> list[bytes | None] | None:
    """Look up `keys` in a bbolt B+tree and return their values, with None for missing keys.

    If `sums` is given, every page is first checked against its CRC-32C. Return None if a page is corrupt.
    """

class RpcError(Exception):
    """A gRPC status other than OK."""

    code: int
    message: str
    unsent: bool  # no byte of this unary call was sent, so a retry is safe; False means unknown

@final
class Channel:
    """A blocking gRPC client over one HTTP/2 connection (h2c or TLS, TCP or Unix socket).

    It connects on first use and reconnects after a loss. It starts in a few milliseconds, which suits
    command-line programs. In a forked child it opens a new connection, and inherited streams raise RpcError.
    """

    def __init__(
        self,
        target: str,  # "host:port" or "unix:path"
        *,
        authority: str | None = ...,
        tls: bool = ...,
        ca: bytes | None = ...,
        cert: bytes | None = ...,
        key: bytes | None = ...,
        server_name: str | None = ...,
        insecure_skip_verify: bool = ...,
        connect_timeout: float = ...,
        keepalive_time: float = ...,  # seconds of silence before a ping, 0: no pings
        keepalive_timeout: float = ...,
        keepalive_idle: bool = ...,  # also while there is no call
    ) -> None: ...
    def unary(
        self,
        path: str,
        payload: bytes,
        metadata: Sequence[tuple[str, str]] = ...,
        timeout: float | None = ...,
    ) -> bytes:
        """One call. RpcError on any failure; a timeout is code 4 with `context deadline exceeded`."""
    def stream(
        self, path: str, metadata: Sequence[tuple[str, str]] = ..., timeout: float | None = ...
    ) -> ClientStream: ...
    def adopt(self, other: Channel) -> None:
        """Use another channel's certificates for future connections. The open connection is kept."""
    def close(self) -> None: ...

@final
class ClientStream:
    def send(self, payload: bytes) -> None: ...
    def half_close(self) -> None: ...
    def recv(self, timeout: float | None = ...) -> bytes | None:
        """Return the next message, or None if the call ended with OK.

        Raise RpcError for another status, TimeoutError after `timeout`, and KeyboardInterrupt on SIGINT.
        """
    def cancel(self) -> None: ...

@final
class Calls:
    """Non-blocking calls over channels, for an event loop that drains their responses. A stream runs at most
    16 messages ahead of `read`. A forked child needs its own `Calls` and `Wake`."""

    def __init__(self, wake: Wake) -> None: ...
    def unary(
        self,
        channel: Channel,
        path: str,
        payload: bytes,
        metadata: Sequence[tuple[str, str]] = ...,
        timeout: float | None = ...,
    ) -> int:
        """Begin a unary call; returns its number."""
    def open(
        self,
        channel: Channel,
        path: str,
        metadata: Sequence[tuple[str, str]] = ...,
        timeout: float | None = ...,
    ) -> int:
        """Open a stream; returns its number."""
    def send(self, call: int, payload: bytes) -> bool:
        """Queue a message on a stream. Return False if 1024 are unsent or the stream has ended."""
    def half_close(self, call: int) -> None: ...
    def read(self, call: int, count: int) -> None:
        """Acknowledge `count` messages of a stream, so that as many more may be delivered."""
    def cancel(self, call: int) -> None:
        """Cancel a call. Nothing further is delivered for it."""
    def under_way(self) -> int: ...
    def drain(self, max_news: int) -> list[tuple[int, bytes | None, int, str, bool]]:
        """Return up to `max_news` of `(call, message, code, text, unsent)`.

        An item without a message ends its call with that status; `unsent` is as in RpcError. A unary call
        also ends with its message.
        """
