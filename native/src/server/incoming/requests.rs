//! Turns HTTP/2 requests into events.
//!
//! The headers select a `Reader` for the body: unary gRPC, streaming gRPC or plain HTTP. Each DATA frame then goes to
//! that reader. Most bodies fit into one frame.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::request::Parts;
use http::uri::PathAndQuery;
use http::{HeaderMap, Method, Request, StatusCode, Uri, Version};

use super::http1;
use crate::grpc::{self, Messages, Sent, Status};
use crate::server::accounting::gate;
use crate::server::accounting::usage::FREE_BYTES;
use crate::server::calls::connection::Connection;
use crate::server::calls::inflow::Source;
use crate::server::calls::outflow;
use crate::server::calls::{Kind, NewCall, Sink, Wire};
use crate::server::clock;
use crate::server::handover::backlog::Backlog;
use crate::server::handover::meta::{Content, Received, Slot, memory_of};
use crate::server::handover::queues::{Event, MESSAGE, OPEN, Payload, UNARY};
use crate::server::http2::frames::Reason;
use crate::server::http2::head::Head;
use crate::server::http2::reader::{Opening, Plain, Reader, SharedBody};
use crate::server::transport::door::Serves;
use crate::server::transport::io::FORGOTTEN_BYTES_MAX;

const TOO_MUCH: &str = "the requests of this connection hold too much memory";

/// Where a request came in.
pub struct Origin<'a> {
    pub wire: &'a Rc<Wire>,
    pub connection: &'a Rc<Connection>,
    pub stream: u32,
    /// The bytes that the connection has made us process in this poll.
    pub work: &'a Cell<usize>,
}

impl Origin<'_> {
    fn note_work(&self, bytes: usize) {
        self.work.set(self.work.get() + bytes);
    }

    /// Answer with a status alone.
    fn fail(&self, http_status: StatusCode, code: u32, text: impl Into<String>) {
        self.connection.answer(|session| session.fail(self.stream, http_status, &Status::new(code, text)));
    }

    /// Whether the connection holds too much to be charged for this message.
    fn lacks_room_for(&self, message: &[u8]) -> bool {
        message.len() > FREE_BYTES && self.connection.session().is_full()
    }

    fn must_wait(&self, request_bytes: usize) -> bool {
        self.connection.session().must_wait(self.stream, request_bytes)
    }

    /// Decompress a unary call's message. Returns None after failing the call.
    fn inflate(&self, packed: &[u8]) -> Option<Bytes> {
        let limit = self.wire.limits.recv_message_bytes;
        let whole = grpc::decompressed(packed, limit);
        self.note_work(whole.as_ref().map_or(limit, Bytes::len));
        whole.map_err(|Status { code, message }| self.fail(StatusCode::OK, code, message)).ok()
    }

    fn charge(&self, call: u64, message_bytes: usize) {
        if message_bytes > FREE_BYTES {
            self.wire.charge(call, message_bytes);
        }
    }

    fn refuse_header(&self) {
        self.wire.refusals.note("a malformed header", &self.connection.peer.address);
        self.connection.answer(|session| session.reset(self.stream, Reason::Protocol));
    }

    /// Attach `reader` to the stream for the rest of the body.
    fn go_on(&self, reader: Reader) {
        let goes_on = self.connection.session().read_on(self.stream, reader);
        if !goes_on {
            self.wire.refusals.note("too many unfinished messages", &self.connection.peer.address);
            if let Some(call) = self.connection.call_of(self.stream) {
                self.wire.cancel(call);
            }
        }
    }
}

/// Handle the headers of a new request. `ended` means that it has no body.
pub fn begin(origin: &Origin<'_>, serves: Serves, follows_grpc_go: bool, head: &Head, ended: bool) {
    let Origin { wire, connection, stream, .. } = *origin;
    if head.is_too_large() {
        let (status, text) = (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, "request header fields too large");
        let (status, headers, body) = outflow::plain(status, text);
        return connection.answer(|session| session.answer(stream, status, headers, body, &wire.queues));
    }
    wire.limits.trip(&head.path);
    let Some(slot) = connection.slot_for(head, &wire.counts) else { return origin.refuse_header() };
    // grpc-go's own server overlooks what net/http refuses, and gRPC clients rely on that.
    if !follows_grpc_go || matches!(slot.content, Content::Other) {
        if head.has_http1_header || ended && head.content_length.is_some_and(|length| length != 0) {
            return origin.refuse_header();
        }
        connection.session().expect_bytes(stream, head.content_length);
    }
    let reader = match &slot.content {
        Content::Grpc { gzip } if serves.grpc => begin_grpc(origin, head, *gzip, slot.clone()),
        Content::UnknownCoding(coding) if serves.grpc => {
            let text = format!("grpc: Decompressor is not installed for grpc-encoding {coding:?}");
            return origin.fail(StatusCode::OK, grpc::UNIMPLEMENTED, text);
        }
        _ if serves.http => begin_plain(origin, head),
        _ => {
            let kind = head.common_headers().and_then(|headers| headers.get(http::header::CONTENT_TYPE).cloned());
            let kind = kind.as_ref().map(http::HeaderValue::as_bytes).unwrap_or_default();
            let text = format!("invalid gRPC request content-type {:?}", String::from_utf8_lossy(kind));
            // Like grpc-go, use a matching HTTP status for an error before the call has begun.
            return origin.fail(StatusCode::UNSUPPORTED_MEDIA_TYPE, grpc::INVALID_ARGUMENT, text);
        }
    };
    match reader {
        Some(reader) if ended => reader.read(origin, &[], true),
        Some(reader) => origin.go_on(reader),
        None => {}
    }
}

fn begin_grpc(origin: &Origin<'_>, head: &Head, gzip: bool, slot: Arc<Slot>) -> Option<Reader> {
    let wire = origin.wire;
    if head.method != b"POST" {
        let method = String::from_utf8_lossy(&head.method);
        let text = format!("Received a HEADERS frame with :method {method:?} which should be POST");
        origin.fail(StatusCode::METHOD_NOT_ALLOWED, grpc::INTERNAL, text);
        return None;
    }
    let timeout = match head.timeout.as_deref().map(grpc::parse_timeout).transpose() {
        Ok(timeout) => timeout,
        Err(text) => {
            origin.fail(StatusCode::BAD_REQUEST, grpc::INTERNAL, format!("malformed grpc-timeout: {text}"));
            return None;
        }
    };
    if timeout == Some(Duration::ZERO) {
        origin.fail(StatusCode::OK, grpc::DEADLINE_EXCEEDED, grpc::TOO_LATE);
        return None;
    }
    let (method, is_streaming) = match wire.methods.find(&String::from_utf8_lossy(&head.path)) {
        Ok(found) => found,
        Err(status) => {
            origin.fail(StatusCode::OK, status.code, status.message);
            return None;
        }
    };
    let opening = Opening { method, slot, timeout };
    let messages = Messages::new(wire.limits.recv_message_bytes, gzip);
    if !is_streaming {
        return Some(Reader::Unary { opening, messages });
    }
    let call = opening.announce(origin, OPEN, Payload::None, Some(Arc::default()));
    Some(Reader::Stream { call, method, messages })
}

fn begin_plain(origin: &Origin<'_>, head: &Head) -> Option<Reader> {
    let Some((parts, authority)) = parts(head) else {
        let (status, headers, body) = outflow::plain(StatusCode::BAD_REQUEST, "400 Bad Request");
        origin.connection.answer(|session| session.answer(origin.stream, status, headers, body, &origin.wire.queues));
        return None;
    };
    let head_bytes = head.path.len() + authority.len() + memory_of(&parts.headers);
    let expected_bytes = gate::expected_bytes(head.content_length, origin.wire.limits.http_body_bytes);
    let plain = Plain { parts, authority, head_bytes, whole: BytesMut::new(), length: 0, expected_bytes };
    if !origin.wire.streams_body(&plain.parts) {
        return Some(Reader::Plain(Box::new(plain)));
    }
    let call = plain.announce(origin, Received::Whole(Bytes::new()));
    let body = SharedBody::default();
    let incoming = BodySource { body: body.clone(), connection: origin.connection.clone(), stream: origin.stream };
    origin.wire.receive(call, incoming);
    Some(Reader::Parts(body))
}

/// Convert a head to `http`'s form and its authority. Returns None if the method, the path or a header is invalid.
fn parts(head: &Head) -> Option<(Parts, String)> {
    let (mut parts, ()) = Request::new(()).into_parts();
    parts.version = Version::HTTP_2;
    parts.method = Method::from_bytes(&head.method).ok()?;
    parts.uri = Uri::from(PathAndQuery::try_from(head.path.as_slice()).ok()?);
    parts.headers = head.all_headers()?;
    let authority = String::from_utf8_lossy(&head.authority).into_owned();
    Some((parts, authority))
}

impl Opening {
    /// Begin a unary call, or keep its message until its turn comes.
    fn begin_unary(self, origin: &Origin<'_>, message: Bytes) {
        if origin.must_wait(message.len()) {
            return origin.go_on(Reader::Arrived { opening: self, message });
        }
        origin.connection.session().admission.end(origin.stream);
        self.announce(origin, UNARY, Payload::Bytes(message), None);
    }

    /// Like `begin_unary`, but the message is inflated only to learn its size, and again when its turn comes.
    fn begin_compressed(self, origin: &Origin<'_>, packed: Bytes) {
        let Some(message) = origin.inflate(&packed) else { return };
        let inflated_bytes = message.len();
        if origin.connection.session().must_wait_compressed(origin.stream, inflated_bytes) {
            return origin.go_on(Reader::Compressed { opening: self, packed, inflated_bytes });
        }
        if origin.lacks_room_for(&message) {
            return origin.fail(StatusCode::OK, grpc::RESOURCE_EXHAUSTED, TOO_MUCH);
        }
        self.begin_unary(origin, message);
    }

    /// Open the call and queue its first event.
    fn announce(self, origin: &Origin<'_>, kind: u8, payload: Payload, backlog: Option<Arc<Backlog>>) -> u64 {
        let (wire, began, caller) = (origin.wire, clock::now(), self.slot.caller.as_deref());
        if kind == UNARY {
            wire.counts.unary(self.method, payload.len(), caller);
        } else {
            wire.counts.opened(self.method, caller);
        }
        let call = wire.open(NewCall {
            kind: Kind::Grpc,
            method: self.method,
            is_unary: kind == UNARY,
            began,
            timeout: self.timeout,
            connection: origin.connection.clone(),
            stream_id: origin.stream,
            backlog: backlog.clone(),
            sink: Sink::H2,
            description: (kind != UNARY).then(|| self.slot.description.clone()),
        });
        origin.charge(call, payload.len());
        wire.queues.push(Event {
            kind,
            call,
            method: self.method,
            payload,
            meta: Some(self.slot),
            timeout_seconds: self.timeout.map(|timeout| timeout.as_secs_f64()),
            arrived: Some(began),
            backlog,
            ends: false,
        });
        call
    }
}

impl Plain {
    fn announce(&self, origin: &Origin<'_>, body: Received) -> u64 {
        origin.connection.session().admission.end(origin.stream);
        http1::announce(origin.wire, origin.connection, origin.stream, &self.parts, &self.authority, body, Sink::H2)
    }
}

impl Reader {
    /// Consume the next piece of a body. `ended` marks the last one.
    pub fn read(mut self, origin: &Origin<'_>, data: &[u8], ended: bool) {
        let goes_on = match &mut self {
            Self::Unary { messages, .. } => {
                messages.feed_some(data);
                match messages.next_as_sent() {
                    Ok(None) if ended => {
                        // These are grpc-go's texts for a truncated and a missing message.
                        let text = if messages.is_torn() { "unexpected EOF" } else { "EOF" };
                        return origin.fail(StatusCode::OK, grpc::UNKNOWN, text);
                    }
                    Ok(None) => true,
                    Ok(Some(Sent::Plain(message))) if origin.lacks_room_for(&message) => {
                        return origin.fail(StatusCode::OK, grpc::RESOURCE_EXHAUSTED, TOO_MUCH);
                    }
                    Ok(Some(Sent::Plain(message))) => {
                        let Self::Unary { opening, .. } = self else { unreachable!("matched above") };
                        return opening.begin_unary(origin, message);
                    }
                    Ok(Some(Sent::Compressed(packed))) => {
                        let Self::Unary { opening, .. } = self else { unreachable!("matched above") };
                        origin.connection.session().admission.end(origin.stream); // that was for its compressed size
                        return opening.begin_compressed(origin, packed);
                    }
                    Err(Status { code, message }) => return origin.fail(StatusCode::OK, code, message),
                }
            }
            Self::Arrived { .. } => {
                let Self::Arrived { opening, message } = self else { unreachable!("matched above") };
                return opening.begin_unary(origin, message);
            }
            Self::Compressed { inflated_bytes, .. } => {
                if origin.connection.session().must_wait_compressed(origin.stream, *inflated_bytes) {
                    return origin.go_on(self);
                }
                let Self::Compressed { opening, packed, .. } = self else { unreachable!("matched above") };
                return opening.begin_compressed(origin, packed);
            }
            Self::Stream { call, method, messages } => {
                let goes_on = read_stream(origin, *call, *method, messages, data, ended);
                origin.note_work(messages.take_inflated());
                goes_on
            }
            Self::Plain(plain) if ended && origin.must_wait(plain.whole.len() + data.len()) => {
                plain.length += data.len();
                plain.whole.extend_from_slice(data);
                return origin.go_on(self);
            }
            Self::Plain(plain) => read_plain(origin, plain, data, ended),
            Self::Parts(body) => {
                body.borrow_mut().add(data, ended);
                true
            }
        };
        if goes_on && !ended {
            origin.go_on(self);
        }
    }
}

/// Returns false if the stream was refused.
fn read_stream(origin: &Origin<'_>, call: u64, method: u32, messages: &mut Messages, data: &[u8], ended: bool) -> bool {
    let wire = origin.wire;
    messages.feed_some(data);
    loop {
        match messages.next_message() {
            Ok(Some(message)) if origin.lacks_room_for(&message) => {
                wire.refuse(call, Status::new(grpc::RESOURCE_EXHAUSTED, TOO_MUCH));
                return false;
            }
            Ok(Some(message)) => {
                origin.charge(call, message.len());
                wire.counts.message(method, message.len());
                wire.tell(MESSAGE, call, Payload::Bytes(message));
            }
            Ok(None) if !ended => return true,
            Ok(None) if messages.is_torn() => {
                wire.refuse(call, Status::new(grpc::INTERNAL, "unexpected EOF"));
                return false;
            }
            Ok(None) => {
                wire.half_close(call);
                return true;
            }
            Err(status) => {
                wire.refuse(call, status);
                return false;
            }
        }
    }
}

/// Returns false once a body is refused as too large.
fn read_plain(origin: &Origin<'_>, plain: &mut Plain, data: &[u8], ended: bool) -> bool {
    plain.length += data.len();
    let (limits, length) = (&origin.wire.limits, plain.length);
    if length > limits.http_body_bytes {
        plain.whole = BytesMut::new();
        // curl and Java lose a response that comes with a reset while they still send, so we wait for the end.
        if !ended && (length - limits.http_body_bytes) as u64 <= FORGOTTEN_BYTES_MAX {
            return true;
        }
        if limits.cuts_body(plain.parts.uri.path()) {
            plain.announce(origin, Received::Cut(length));
            return false;
        }
        let (status, headers, body) = outflow::plain(StatusCode::PAYLOAD_TOO_LARGE, "http: request body too large");
        origin.connection.answer(|session| session.answer(origin.stream, status, headers, body, &origin.wire.queues));
        return false;
    }
    plain.whole.extend_from_slice(data);
    if ended {
        let body = std::mem::take(&mut plain.whole).freeze();
        plain.announce(origin, Received::Whole(body));
    }
    true
}

/// The other end of a `SharedBody`. When its client resets the stream, the call is cancelled, and the reading with it.
struct BodySource {
    body: SharedBody,
    connection: Rc<Connection>,
    stream: u32,
}

impl Source for BodySource {
    type Error = std::convert::Infallible;

    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Self::Error>>> {
        let mut body = self.body.borrow_mut();
        if !body.data.is_empty() {
            let data = std::mem::take(&mut body.data).freeze();
            drop(body);
            self.connection.answer(|session| session.give_back(self.stream, data.len()));
            return Poll::Ready(Some(Ok(data)));
        }
        if body.ended {
            return Poll::Ready(None);
        }
        body.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

/// Validate and convert headers from Python.
pub fn header_map(headers: Vec<(String, String)>) -> Result<HeaderMap, String> {
    let mut map = HeaderMap::new();
    for (name, value) in headers {
        let parsed_name =
            http::HeaderName::from_bytes(name.as_bytes()).map_err(|_| format!("bad header name {name:?}"))?;
        let parsed = http::HeaderValue::from_bytes(value.as_bytes())
            .map_err(|_| format!("bad value of header {name}: {value:?}"))?;
        map.try_append(parsed_name, parsed).map_err(|_| "too many headers")?;
    }
    Ok(map)
}
