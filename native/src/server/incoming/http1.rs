//! Serves HTTP/1.1 connections. hyper parses and frames; this module turns its requests into events.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::header::{CONNECTION, CONTENT_TYPE, EXPECT, HOST, HeaderMap, HeaderValue, TRANSFER_ENCODING};
use http::request::Parts;
use http::{Method, Response, StatusCode, Version};
use http_body::Body as _;
use hyper::body::Incoming;
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};

use super::upgrade;
use crate::server::accounting::gate;
use crate::server::accounting::seats::Charge;
use crate::server::accounting::usage::{LIGHT_BYTES, Portion};
use crate::server::calls::connection::Connection;
use crate::server::calls::outflow::{Aborted, Answer, OutBody, response, whole};
use crate::server::calls::{NewCall, Sink, Wire};
use crate::server::handover::backlog::Backlog;
use crate::server::handover::body::Body;
use crate::server::handover::meta::{Content, Description, Received, Request, Slot, listed, memory_of};
use crate::server::handover::queues::{Event, HTTP, Payload};
use crate::server::transport::io::{Core, Io, LINGER, linger};

/// How long a GET or HEAD may take after the client has half-closed, which we cannot tell from a disconnect. Other
/// requests are cancelled at once, as in etcd, because an abandoned request must not take effect later.
const HALF_CLOSED_MAX: Duration = Duration::from_secs(2);

/// How long the client of a websocket has to read what the kernel still holds. A ping after that causes a reset.
const UPGRADED_LINGER: Duration = Duration::from_secs(60);

/// Open a call for a plain HTTP request and queue its event. Returns the call's ID.
pub fn announce(
    wire: &Wire,
    connection: &Rc<Connection>,
    stream: u32,
    head: &Parts,
    authority: &str,
    body: Received,
    sink: Sink,
) -> u64 {
    let description = Description::new(&connection.peer, &connection.seat, authority, &head.headers);
    let meta = Slot::new(description, None, Content::Other, Default::default());
    let target = head.uri.path_and_query().map_or("/", http::uri::PathAndQuery::as_str).to_owned();
    let headers = listed(&head.headers);
    let backlog = Arc::new(Backlog::default());
    let call = wire.open(NewCall::plain(connection.clone(), stream, backlog.clone(), sink, &meta));
    wire.charge(call, target.len() + memory_of(&head.headers) + body.bytes().len());
    let request = Request { method: head.method.as_str().to_owned(), target, headers, body };
    let payload = Payload::Http(Box::new(request));
    let (meta, backlog) = (Some(meta), Some(backlog));
    wire.queues.push(Event { meta, backlog, ..Event::more(HTTP, call, payload) });
    call
}

/// A call whose request is being answered; dropped early when the client goes away.
struct Pending<'a> {
    wire: &'a Wire,
    call: u64,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        self.wire.cancel(self.call);
    }
}

/// Read a whole body. As soon as it proves to be large, it waits for the gate.
async fn collect(wire: &Wire, mut body: Incoming, charge: &mut Charge) -> Result<Received, Aborted> {
    let (seat, limit, most) = (charge.seat().clone(), wire.limits.request_bytes, wire.limits.http_body_bytes);
    let (mut whole, mut arriving) = (BytesMut::new(), Portion::new(&seat.usage.arriving, 0));
    let (length, mut must_ask, mut reserved) = (body.size_hint().exact(), limit > 0, None);
    let mut is_late = false;
    loop {
        if must_ask && length.unwrap_or(whole.len() as u64) > LIGHT_BYTES as u64 {
            if seat.all.totals.requests.heavy() >= limit {
                seat.note_wait(gate::NO_MEMORY);
            }
            let portion = gate::admit_message(seat.clone(), gate::expected_bytes(length, most), limit).await;
            (must_ask, reserved) = (false, Some((portion, Instant::now() + gate::RESERVED_FOR)));
        }
        arriving.set(if must_ask { 0 } else { whole.len() });
        let frame = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx));
        let frame = match &reserved {
            Some((_, end)) => timeout_at((Instant::now() + gate::SILENCE).min(*end), frame).await,
            None => Ok(frame.await),
        };
        match frame {
            Err(_) => (reserved, is_late) = (None, true),
            Ok(None) => return Ok(Received::Whole(whole.freeze())),
            Ok(Some(frame)) => {
                let data = frame.map_err(|_| Aborted)?.into_data().unwrap_or_default();
                if whole.len() + data.len() > most {
                    return Ok(Received::Cut(whole.len() + data.len()));
                }
                whole.extend_from_slice(&data);
                charge.set(whole.len());
                let rest = gate::expected_bytes(length, most).saturating_sub(whole.len());
                if is_late && rest > LIGHT_BYTES && gate::is_flooded(&seat.all, limit) {
                    arriving.set(0); // it is we who keep the client from sending
                    gate::readmit_message(seat.clone(), rest, limit).await;
                    is_late = false;
                }
            }
        }
    }
}

async fn handle(
    wire: Rc<Wire>,
    core: Rc<RefCell<Core>>,
    connection: Rc<Connection>,
    request: http::Request<Incoming>,
) -> Result<Response<OutBody>, Aborted> {
    core.borrow_mut().between_requests = false;
    core.borrow_mut().request_began = None;
    core.borrow_mut().ends_with_half = !matches!(*request.method(), Method::GET | Method::HEAD);
    let (head, body) = request.into_parts();
    wire.limits.trip(head.uri.path().as_bytes());
    if let Some((status, text)) = trouble(&head) {
        return Ok(response(refusal(&connection, status, text), core));
    }
    if wire.streams_body(&head) {
        let answer = ask(&wire, &connection, head, Received::Whole(Bytes::new()), Some(body)).await?;
        return Ok(response(answer, core));
    }
    let mut charge = Charge::new(&connection.seat, 0);
    let body = collect(&wire, body, &mut charge).await?;
    wire.room().await;
    drop(charge); // from here on, the call has the charge
    let answer = match body {
        Received::Whole(_) => ask(&wire, &connection, head, body, None).await?,
        Received::Cut(_) if wire.limits.cuts_body(head.uri.path()) => {
            closing(&connection, ask(&wire, &connection, head, body, None).await?)
        }
        Received::Cut(_) => refusal(&connection, StatusCode::PAYLOAD_TOO_LARGE, "http: request body too large\n"),
    };
    Ok(response(answer, core))
}

/// Reject requests that hyper accepts and Go does not. A proxy in front of us could read their length or host
/// differently.
fn trouble(head: &Parts) -> Option<(StatusCode, &'static str)> {
    let (mut hosts, mut codings) = (head.headers.get_all(HOST).iter(), head.headers.get_all(TRANSFER_ENCODING).iter());
    match (hosts.next(), hosts.next()) {
        (None, _) if head.version == Version::HTTP_11 => {
            return Some((StatusCode::BAD_REQUEST, "400 Bad Request: missing required Host header"));
        }
        (_, Some(_)) => return Some((StatusCode::BAD_REQUEST, "400 Bad Request")),
        _ => {}
    }
    if let Some(coding) = codings.next()
        && (!coding.as_bytes().eq_ignore_ascii_case(b"chunked") || codings.next().is_some())
    {
        return Some((StatusCode::NOT_IMPLEMENTED, "Unsupported transfer encoding"));
    }
    let expected = head.headers.get(EXPECT)?;
    let known = expected.is_empty() || expected.as_bytes().eq_ignore_ascii_case(b"100-continue");
    (!known).then_some((StatusCode::EXPECTATION_FAILED, ""))
}

/// An error response that also closes the connection.
fn refusal(connection: &Connection, status: StatusCode, text: &'static str) -> Answer {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    closing(connection, Answer::new(status, headers, whole(Body::Joined(Bytes::from_static(text.as_bytes())))))
}

/// Make `answer` the last one, because its request was not read to the end.
fn closing(connection: &Connection, mut answer: Answer) -> Answer {
    answer.headers.insert(CONNECTION, HeaderValue::from_static("close"));
    connection.unread.set(true);
    answer
}

/// Pass a request to Python and await the response. If `rest` is given, the body is streamed from it.
async fn ask(
    wire: &Rc<Wire>,
    connection: &Rc<Connection>,
    head: Parts,
    body: Received,
    rest: Option<Incoming>,
) -> Result<Answer, Aborted> {
    wire.room().await;
    let (respond, answer) = oneshot::channel();
    let host = head.headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let authority = head.uri.authority().map_or(host, http::uri::Authority::as_str);
    let call = announce(wire, connection, 0, &head, authority, body, Sink::H1(respond));
    if let Some(rest) = rest {
        wire.receive(call, rest);
    }
    let pending = Pending { wire, call };
    let mut answer = answer.await.map_err(|_| Aborted)?;
    // From here on the body cancels the call, if it is still open.
    std::mem::forget(pending);
    *connection.upgrade.borrow_mut() = answer.upgrade.take().map(|out| (call, out));
    Ok(answer)
}

/// Serve one HTTP/1.1 connection to its end.
pub async fn serve(wire: Rc<Wire>, core: Rc<RefCell<Core>>, connection: Rc<Connection>) {
    let service = {
        let (wire, core, connection) = (wire.clone(), core.clone(), connection.clone());
        service_fn(move |request| handle(wire.clone(), core.clone(), connection.clone(), request))
    };
    let mut http = Builder::new();
    http.max_header_size(wire.limits.header_bytes as usize);
    // Otherwise hyper's buffer, 400 KiB, would be the limit.
    http.max_buf_size((wire.limits.header_bytes as usize).max(512 << 10));
    // Some probes half-close after the request (`nc -N`) and still expect the response.
    http.half_close(true);
    // Scripts look for `Content-Type:`, as Go writes it.
    http.title_case_headers(true);
    let mut served = http.serve_connection(Io(core.clone()), service);
    let mut timer: Pin<Box<Sleep>> = Box::pin(sleep_until(Instant::now()));
    let mut stopping = false;
    // hyper's buffer grows to hold the longest head, and stays that large.
    let (mut buffer, mut head_began, mut longest_head) = (Charge::new(&connection.seat, 0), 0, 0);
    poll_fn(|cx| {
        connection.wakes(cx.waker());
        if connection.stopping.get() && !stopping {
            stopping = true;
            Pin::new(&mut served).graceful_shutdown();
        }
        if connection.hung_up.get() {
            return Poll::Ready(());
        }
        core.borrow_mut().begin_turn();
        let polled = Pin::new(&mut served).poll(cx);
        if matches!(&polled, Poll::Ready(Err(error)) if error.is_parse()) {
            wire.refusals.note("a malformed HTTP/1.1 request", &connection.peer.address);
        }
        let over = polled.is_ready();
        let mut core = core.borrow_mut();
        if core.flush(cx).is_err() || over {
            return Poll::Ready(());
        }
        if core.has_given_way() {
            wire.queues.ring_if_news();
        }
        connection.note_transfer(&core, !core.between_requests);
        if core.between_requests && core.request_began.is_some() {
            longest_head = longest_head.max(core.read_bytes - head_began);
            buffer.set(longest_head as usize);
        } else {
            head_began = core.read_bytes;
        }
        let deadline = if core.between_requests {
            core.request_began.and_then(|began| Some(began + wire.limits.header_timeout?))
        } else {
            match core.poll_end(cx) {
                Ok(false) => None,
                Ok(true) if !core.ends_with_half => Some(core.last_read + HALF_CLOSED_MAX),
                Ok(true) | Err(_) => return Poll::Ready(()),
            }
        };
        let Some(deadline) = deadline else { return Poll::Pending };
        timer.as_mut().reset(deadline);
        timer.as_mut().poll(cx)
    })
    .await;
    let upgrade = connection.upgrade.borrow_mut().take();
    let time = if upgrade.is_some() { UPGRADED_LINGER } else { LINGER };
    if let Some((call, out)) = upgrade {
        connection.unread.set(true);
        let head = served.into_parts().read_buf;
        upgrade::serve(&wire, &core, &connection, call, out, head).await;
    }
    if connection.unread.get() && !connection.hung_up.get() {
        linger(time, |cx| core.borrow_mut().poll_goodbye(cx)).await;
    }
}
