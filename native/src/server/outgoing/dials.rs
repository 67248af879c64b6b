//! Runs the outgoing HTTP/1.1 requests that Python starts with `Server.dial`.
//!
//! Rules that hold here:
//! * The loop's thread assigns the call ID (see `ids`).
//! * A call ends exactly once: with RESPONSE (HALF_CLOSE if the response is streamed), with FAILED, or without an event
//!   when Python hangs up.
//! * A call that streams in neither direction may use a pooled connection. If that turns out to be closed before any
//!   response arrives, the request is retried once on a new one, provided that it was never sent or its method is safe
//!   (RFC 9110, 9.2.1). Any other request may already have taken effect.

use std::cell::{Cell, RefCell};
use std::future::Future;
use std::rc::Rc;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http::Request;
use http::header::{HOST, HeaderValue};
use hyper::body::Incoming;
use rustc_hash::FxHashMap;
use tokio::task::{AbortHandle, yield_now};
use tokio::time::{Instant, timeout, timeout_at};

use super::links::{Kept, Link};
use crate::dial::Target;
use crate::server::calls::Wire;
use crate::server::calls::inflow::Inflow;
use crate::server::calls::outflow::{self, OutBody, SharedOut};
use crate::server::handover::backlog::Backlog;
use crate::server::handover::body::Body;
use crate::server::handover::commands::Dial;
use crate::server::handover::meta::{Response, listed};
use crate::server::handover::panics;
use crate::server::handover::queues::{FAILED, HALF_CLOSE, MESSAGE, Payload, RESPONSE};

/// A dialled call under way.
struct Dialled {
    task: AbortHandle,
    upload: Option<(SharedOut, Arc<Backlog>)>,
}

impl Drop for Dialled {
    fn drop(&mut self) {
        if let Some((_, backlog)) = &self.upload {
            backlog.kill();
        }
    }
}

#[derive(Default)]
pub struct Dials {
    calls: RefCell<FxHashMap<u64, Dialled>>,
    kept: Rc<Kept>,
}

impl Dials {
    pub fn begin(self: &Rc<Self>, wire: &Rc<Wire>, mut dial: Dial) {
        let call = dial.call;
        let (upload, long_body) = match dial.upload.take() {
            None => (None, None),
            Some(backlog) => {
                let (out, body) = outflow::stream(&wire.queues, call, backlog.clone());
                outflow::push(&out, std::mem::replace(&mut dial.body, Body::Joined(Bytes::new())));
                (Some((out, backlog)), Some(body))
            }
        };
        let out = upload.as_ref().map(|(out, _)| out.clone());
        let exchange = Exchange { wire: wire.clone(), dials: self.clone(), dial, out, long_body: Cell::new(long_body) };
        let (wire, dials) = (wire.clone(), self.clone());
        let run = async move {
            if panics::contain_future(&wire.queues, std::pin::pin!(exchange.run())).await.is_none() {
                dials.abort(&wire, call);
            }
        };
        let task = tokio::task::spawn_local(run).abort_handle();
        self.calls.borrow_mut().insert(call, Dialled { task, upload });
    }

    fn out(&self, call: u64) -> Option<SharedOut> {
        self.calls.borrow().get(&call)?.upload.as_ref().map(|(out, _)| out.clone())
    }

    /// Send the next part of an upload.
    pub fn send(&self, call: u64, body: Body) {
        if let Some(out) = self.out(call) {
            outflow::push(&out, body);
        }
    }

    /// Complete an upload, or abort it if `code` is not 0.
    pub fn finish(&self, call: u64, code: u32) {
        if code != 0 {
            return self.hang_up(call);
        }
        if let Some(out) = self.out(call) {
            outflow::end(&out, true);
        }
    }

    pub fn hang_up(&self, call: u64) {
        let found = self.calls.borrow_mut().remove(&call);
        if let Some(dialled) = found {
            dialled.task.abort();
        }
    }

    /// End a call whose work has panicked.
    pub fn abort(&self, wire: &Wire, call: u64) {
        self.hang_up(call);
        wire.tell_end(FAILED, call, Payload::Bytes(Bytes::from_static(b"internal error: panic")));
    }

    /// Remove a call and queue its last event.
    fn end(&self, wire: &Wire, call: u64, kind: u8, payload: Payload) {
        let found = self.calls.borrow_mut().remove(&call);
        if found.is_some() {
            wire.tell_end(kind, call, payload);
        }
    }

    /// Fail all calls and close the pooled connections.
    pub fn stop_all(&self, wire: &Wire) {
        self.kept.clear();
        let calls = self.calls.take();
        for (call, dialled) in calls {
            dialled.task.abort();
            wire.tell_end(FAILED, call, Payload::Bytes(Bytes::from_static(b"context canceled")));
        }
    }
}

/// Why a request got no response.
struct Lost {
    reason: String,
    /// A retry is safe.
    repeatable: bool,
}

/// One call, from the request to the end of the answer.
struct Exchange {
    wire: Rc<Wire>,
    dials: Rc<Dials>,
    dial: Dial,
    out: Option<SharedOut>,
    /// An upload's body, until it is sent.
    long_body: Cell<Option<OutBody>>,
}

impl Exchange {
    async fn run(self) {
        let exchange = self.exchange();
        let outcome = match self.dial.timeout {
            Some(limit) => timeout(limit, exchange).await.unwrap_or_else(|_| Err("context deadline exceeded".into())),
            None => exchange.await,
        };
        match outcome {
            Ok(Some(link)) => self.dials.kept.keep(link).await,
            Ok(None) => {}
            Err(reason) => self.end(FAILED, Payload::Bytes(reason.into())),
        }
    }

    fn end(&self, kind: u8, payload: Payload) {
        self.dials.end(&self.wire, self.dial.call, kind, payload);
    }

    /// Returns the connection if it can be reused.
    async fn exchange(&self) -> Result<Option<Link>, String> {
        let (link, response) = self.ask().await?;
        let (head, body) = response.into_parts();
        let mut inflow = Inflow::new(body);
        let (status, headers) = (head.status.as_u16(), listed(&head.headers));
        if !self.dial.streams_response {
            let body = self.whole(&link, &mut inflow).await?;
            self.wire.room().await;
            self.end(RESPONSE, Payload::Response(Box::new(Response { status, headers, body })));
            return Ok(self.may_share().then_some(link));
        }
        let body = Bytes::new();
        self.wire.room().await;
        self.wire.tell(RESPONSE, self.dial.call, Payload::Response(Box::new(Response { status, headers, body })));
        while let Some(data) = self.read(&link, &mut inflow).await? {
            self.wire.tell(MESSAGE, self.dial.call, Payload::Bytes(data));
            self.wire.room().await;
        }
        self.end(HALF_CLOSE, Payload::None);
        Ok(None)
    }

    /// Streams and uploads have a connection to themselves.
    fn may_share(&self) -> bool {
        !self.dial.streams_response && self.out.is_none()
    }

    /// Send the request and wait for the answer's head.
    async fn ask(&self) -> Result<(Link, http::Response<Incoming>), String> {
        if let Some(mut link) = self.kept_link().await {
            match self.ask_on(&mut link).await {
                Ok(response) => return Ok((link, response)),
                Err(Lost { repeatable: true, .. }) => {}
                Err(Lost { reason, .. }) => return Err(reason),
            }
        }
        let mut link =
            Link::connect(&self.dials.kept, &self.dial.route, &self.wire.limits, self.dial.connect_timeout).await?;
        let response = self.ask_on(&mut link).await.map_err(|lost| lost.reason)?;
        Ok((link, response))
    }

    async fn kept_link(&self) -> Option<Link> {
        if !self.may_share() {
            return None;
        }
        // Yielding lets the runtime poll its sockets, which removes closed connections from the pool. A connection that
        // the server closed while it was idle then fails no request.
        yield_now().await;
        self.dials.kept.take(&self.dial.route)
    }

    async fn ask_on(&self, link: &mut Link) -> Result<http::Response<Incoming>, Lost> {
        let request = self.request().map_err(|reason| Lost { reason, repeatable: false })?;
        let before = link.read_bytes();
        let answer = link.sender.try_send_request(request);
        match self.moving(link, answer).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(lost)) => {
                let begun = link.read_bytes() > before;
                // hyper gives back a request of which it has written nothing.
                let repeatable = lost.message().is_some() || (!begun && self.dial.method.is_safe());
                Err(Lost { reason: link.reason(lost.error(), begun), repeatable })
            }
            Err(reason) => Err(Lost { reason, repeatable: false }),
        }
    }

    fn request(&self) -> Result<Request<OutBody>, String> {
        let body = self.long_body.take().unwrap_or_else(|| outflow::whole(self.dial.body.clone()));
        let mut request = Request::new(body);
        *request.method_mut() = self.dial.method.clone();
        *request.uri_mut() = self.dial.path.clone();
        *request.headers_mut() = self.dial.headers.clone();
        if !request.headers().contains_key(HOST) {
            let authority = Target::parse(&self.dial.route.target)?.authority();
            let host =
                HeaderValue::from_bytes(authority.as_bytes()).map_err(|_| format!("bad authority {authority:?}"))?;
            request.headers_mut().insert(HOST, host);
        }
        Ok(request)
    }

    async fn whole(&self, link: &Link, inflow: &mut Inflow<Incoming>) -> Result<Bytes, String> {
        let mut whole = BytesMut::new();
        let most = self.wire.limits.answer_bytes;
        while let Some(data) = self.read(link, inflow).await? {
            if whole.len() + data.len() > most {
                return Err("http: response body too large".into());
            }
            whole.extend_from_slice(&data);
        }
        Ok(whole.freeze())
    }

    async fn read(&self, link: &Link, inflow: &mut Inflow<Incoming>) -> Result<Option<Bytes>, String> {
        self.moving(link, inflow.next()).await?.map_err(|error| link.reason(&error, true))
    }

    /// Await `work` under the idle timeout. An upload that waits for Python does not count as idle.
    async fn moving<T>(&self, link: &Link, work: impl Future<Output = T>) -> Result<T, String> {
        let Some(limit) = self.dial.idle_timeout else { return Ok(work.await) };
        let mut work = std::pin::pin!(work);
        let mut quiet_since = Instant::now();
        let mut written = link.written_bytes();
        loop {
            if let Ok(done) = timeout_at(quiet_since + limit, &mut work).await {
                return Ok(done);
            }
            let waits_for_python = self.out.as_ref().is_some_and(outflow::is_starved);
            if waits_for_python || link.written_bytes() != written {
                written = link.written_bytes();
                quiet_since = Instant::now();
            } else if link.last_read() > quiet_since {
                quiet_since = link.last_read();
            } else {
                return Err(link.quiet());
            }
        }
    }
}
