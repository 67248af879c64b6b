//! Outgoing HTTP/1.1 bodies, complete or streamed, in the form that hyper polls, and the responses that carry them.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use http::{Response, StatusCode};
use http_body::{Frame, SizeHint};

use crate::server::handover::backlog::Backlog;
use crate::server::handover::body::{Body, Tied};
use crate::server::handover::queues::Queues;
use crate::server::transport::io::Core;

/// A response with a complete or streamed body.
pub struct Answer {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: OutBody,
    /// With status 101: our output after the upgrade.
    pub upgrade: Option<OutBody>,
}

impl Answer {
    pub fn new(status: StatusCode, headers: HeaderMap, body: OutBody) -> Self {
        Self { status, headers, body, upgrade: None }
    }
}

/// A body on its way to hyper.
pub struct Out {
    queue: VecDeque<Body>,
    /// Set once nothing more will be queued: true for a complete body, false for an aborted one.
    ended: Option<bool>,
    /// The length of a whole body.
    exact: Option<u64>,
    waker: Option<Waker>,
    backlog: Option<Arc<Backlog>>,
    call: u64,
}

pub type SharedOut = Rc<RefCell<Out>>;

pub struct OutBody {
    out: SharedOut,
    /// Set for a streamed body, which reports its progress.
    queues: Option<Arc<Queues>>,
    /// A chunk stays in the backlog while hyper buffers it, which it does for a megabyte.
    pub is_sent_when_copied: bool,
    /// Runs when hyper drops the body, whether or not all of it was sent.
    pub on_drop: Option<Box<dyn FnOnce()>>,
    /// The connection's request state is reset when this body is dropped.
    core: Option<Rc<RefCell<Core>>>,
}

/// Takes a chunk's bytes out of its call's backlog when it is dropped.
struct Sent(Arc<Queues>, u64, Arc<Backlog>, usize);

impl Drop for Sent {
    fn drop(&mut self) {
        let Self(queues, call, backlog, bytes) = self;
        queues.note_sent(*call, backlog, *bytes);
    }
}

/// The handler aborted a streamed body. hyper closes the connection, so the receiver sees that it is incomplete.
#[derive(Debug)]
pub struct Aborted;

impl std::fmt::Display for Aborted {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("the answer was given up")
    }
}

impl std::error::Error for Aborted {}

/// A whole body.
pub fn whole(body: Body) -> OutBody {
    let exact = Some(body.len() as u64);
    let out = Out { queue: [body].into(), ended: Some(true), exact, waker: None, backlog: None, call: 0 };
    OutBody { out: Rc::new(RefCell::new(out)), queues: None, is_sent_when_copied: false, on_drop: None, core: None }
}

/// Create a streamed body. Returns the handle that feeds it and the body for hyper.
pub fn stream(queues: &Arc<Queues>, call: u64, backlog: Arc<Backlog>) -> (SharedOut, OutBody) {
    let backlog = Some(backlog);
    let out = Out { queue: VecDeque::new(), ended: None, exact: None, waker: None, backlog, call };
    let out = Rc::new(RefCell::new(out));
    (out.clone(), OutBody { out, queues: Some(queues.clone()), is_sent_when_copied: false, on_drop: None, core: None })
}

pub fn push(out: &SharedOut, body: Body) {
    let mut out = out.borrow_mut();
    out.queue.push_back(body);
    out.wake();
}

/// Whether the body is waiting for more data from Python.
pub fn is_starved(out: &SharedOut) -> bool {
    let out = out.borrow();
    out.ended.is_none() && out.queue.is_empty()
}

pub fn end(out: &SharedOut, well: bool) {
    let mut out = out.borrow_mut();
    out.ended = Some(well);
    out.wake();
}

impl Out {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

impl http_body::Body for OutBody {
    type Data = Bytes;
    type Error = Aborted;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Aborted>>> {
        let mut out = self.out.borrow_mut();
        while let Some(body) = out.queue.front_mut() {
            let Some(mut chunk) = body.next_chunk() else {
                out.queue.pop_front();
                continue;
            };
            if let (Some(backlog), Some(queues)) = (&out.backlog, &self.queues) {
                let sent = Sent(queues.clone(), out.call, backlog.clone(), chunk.len());
                if self.is_sent_when_copied {
                    chunk = Bytes::from_owner(Tied(chunk, sent));
                }
            }
            return Poll::Ready(Some(Ok(Frame::data(chunk))));
        }
        match out.ended {
            Some(true) => Poll::Ready(None),
            Some(false) => Poll::Ready(Some(Err(Aborted))),
            None => {
                out.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.out.borrow().exact == Some(0)
    }

    fn size_hint(&self) -> SizeHint {
        self.out.borrow().exact.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}

impl Drop for OutBody {
    fn drop(&mut self) {
        if let Some(core) = &self.core {
            let mut core = core.borrow_mut();
            core.between_requests = true;
            core.ends_with_half = false;
            core.request_began = None;
        }
        if let Some(on_drop) = self.on_drop.take() {
            on_drop();
        }
    }
}

/// The answer to a request whose handler failed.
pub fn failure(message: &str) -> (StatusCode, HeaderMap, Body) {
    plain(StatusCode::INTERNAL_SERVER_ERROR, message)
}

pub fn plain(status: StatusCode, text: &str) -> (StatusCode, HeaderMap, Body) {
    let mut headers = HeaderMap::new();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    (status, headers, Body::Joined(Bytes::from(format!("{text}\n"))))
}

/// Convert an answer for hyper, and tie its body to the connection.
pub fn response(mut answer: Answer, core: Rc<RefCell<Core>>) -> Response<OutBody> {
    core.borrow_mut().ends_with_half |= answer.body.queues.is_some();
    answer.body.core = Some(core);
    let mut response = Response::new(answer.body);
    *response.status_mut() = answer.status;
    *response.headers_mut() = answer.headers;
    response
}
