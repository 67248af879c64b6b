//! Outgoing HTTP/1.1 connections (links) and their pool.
//!
//! Rules that hold here:
//! * A link carries one request at a time, and closes when it is dropped.
//! * The pool keeps at most `KEPT_MAX` links for each target and TLS configuration, each for at most `KEPT_TIME`.
//! * When a pooled link closes, its own task removes it from the pool.
//! * A link ends when later TLS settings refuse its server's certificate.

use std::cell::{Cell, RefCell};
use std::error::Error;
use std::future::{Future, poll_fn};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::BytesMut;
use hyper::client::conn::http1::{Builder, Connection, SendRequest};
use rustc_hash::FxHashMap;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::dial::{Target, deadline_after};
use crate::error_text::{tls_words, words};
use crate::server::accounting::limits::Limits;
use crate::server::calls::outflow::OutBody;
use crate::server::handover::commands::Route;
use crate::server::transport::io::{Core, Io, Sniffed, Transport};

/// As in etcd. Each renewal that goes to a Go leader takes a link. If those were not kept, each would cost a
/// handshake, and a few hundred a second would use up the local ports.
const KEPT_MAX: usize = 1024;
const KEPT_TIME: Duration = Duration::from_secs(30);

type PoolKey = (String, usize);

impl Route {
    /// A TLS configuration is identified by its address, which stays valid because the pooled link holds a reference.
    fn key(&self) -> PoolKey {
        (self.target.clone(), self.tls.as_ref().map_or(0, |tls| Arc::as_ptr(tls) as usize))
    }
}

pub struct Link {
    pub sender: SendRequest<OutBody>,
    core: Rc<RefCell<Core>>,
    route: Route,
    /// Its two ends, as Go names them.
    name: String,
    idle_since: Rc<Cell<Option<Instant>>>,
    driver: AbortHandle,
}

impl Drop for Link {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

impl Link {
    pub async fn connect(
        kept: &Rc<Kept>,
        route: &Route,
        limits: &Limits,
        connect_timeout: Option<Duration>,
    ) -> Result<Self, String> {
        let target = Target::parse(&route.target).map_err(|what| format!("dial tcp: {what}"))?;
        let deadline = deadline_after(connect_timeout);
        let connected = timeout_at(deadline, target.connect(route.local, route.proxy.as_ref(), deadline)).await;
        let socket = connected.map_err(|_| target.failure("i/o timeout"))??;
        let name = socket.name();
        let plain = Sniffed { head: BytesMut::new(), socket };
        let mut chain = Vec::new();
        let transport = match &route.tls {
            None => Transport::Plain(plain),
            Some(tls) => {
                // As in Go, the handshake has its own, longer limit, because it needs the other side's CPU.
                let limit = limits.handshake_timeout.unwrap_or(Duration::MAX);
                let shaken = timeout(limit, tls.shake_hands(&target, plain)).await;
                let stream = shaken.map_err(|_| "net/http: TLS handshake timeout")??;
                chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
                Transport::Tls(Box::new(stream.into()))
            }
        };
        let header_bytes = limits.header_bytes as usize;
        let core = Core::new(transport, BytesMut::new()).shared();
        core.borrow_mut().hears_out = true;
        let mut http = Builder::new();
        // Otherwise hyper's buffer, 400 KiB, would be the limit.
        http.max_header_size(header_bytes).max_buf_size(header_bytes.max(512 << 10)).title_case_headers(true);
        let (sender, connection) = http.handshake(Io(core.clone())).await.map_err(|error| error.to_string())?;
        let idle_since = Rc::new(Cell::new(None));
        let driving = drive(core.clone(), connection, idle_since.clone());
        let (kept, key) = (Rc::downgrade(kept), route.key());
        let ended = core.clone();
        let secured = route.tls.clone().zip(route.tls_changes.clone());
        let driver = tokio::task::spawn_local(async move {
            match secured {
                None => driving.await,
                Some((tls, changes)) => tokio::select! {
                    biased;
                    () = tls.until_refused(changes, chain) => {}
                    () = driving => {}
                },
            }
            if let Some(kept) = kept.upgrade() {
                kept.forget(&key, &ended);
            }
        });
        Ok(Self { sender, core, route: route.clone(), name, idle_since, driver: driver.abort_handle() })
    }

    pub fn read_bytes(&self) -> u64 {
        self.core.borrow().read_bytes
    }

    pub fn written_bytes(&self) -> u64 {
        self.core.borrow().written_bytes
    }

    pub fn last_read(&self) -> Instant {
        self.core.borrow().last_read
    }

    /// Go's text for an idle timeout.
    pub fn quiet(&self) -> String {
        format!("read {}: i/o timeout", self.name)
    }

    /// Go's text for a failed exchange. `begun` means that part of the response had arrived.
    pub fn reason(&self, error: &hyper::Error, begun: bool) -> String {
        if error.is_parse_too_large() {
            return "net/http: server response headers exceeded the limit; aborted".to_owned();
        }
        if error.is_parse() {
            return "net/http: HTTP/1.x transport connection broken: malformed HTTP response".to_owned();
        }
        let found = error.source().and_then(|source| source.downcast_ref::<io::Error>());
        if let Some(error) = found {
            if let Some(text) = tls_words(error) {
                return text;
            }
            match error.kind() {
                io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData => {
                    return "malformed chunked encoding".to_owned();
                }
                _ if error.raw_os_error().is_some() => return format!("read {}: read: {}", self.name, words(error)),
                _ => {}
            }
        }
        if begun { "unexpected EOF" } else { "EOF" }.to_owned()
    }
}

/// Drive a connection to its end, or until it has been idle for too long.
async fn drive(core: Rc<RefCell<Core>>, connection: Connection<Io, OutBody>, idle_since: Rc<Cell<Option<Instant>>>) {
    let mut connection = std::pin::pin!(connection);
    let mut timer = std::pin::pin!(sleep(KEPT_TIME));
    poll_fn(|cx| {
        core.borrow_mut().begin_turn();
        let over = connection.as_mut().poll(cx).is_ready();
        if core.borrow_mut().flush(cx).is_err() || over {
            return Poll::Ready(());
        }
        while timer.as_mut().poll(cx).is_ready() {
            match idle_since.get() {
                Some(since) if since.elapsed() >= KEPT_TIME => return Poll::Ready(()),
                since => timer.as_mut().reset(since.unwrap_or_else(Instant::now) + KEPT_TIME),
            }
        }
        Poll::Pending
    })
    .await;
}

/// The pool of idle links.
#[derive(Default)]
pub struct Kept {
    links: RefCell<FxHashMap<PoolKey, Vec<Link>>>,
}

impl Kept {
    /// Take the most recently used link, which is the least likely to have been closed.
    pub fn take(&self, route: &Route) -> Option<Link> {
        let link = self.links.borrow_mut().get_mut(&route.key())?.pop()?;
        link.idle_since.set(None);
        Some(link)
    }

    /// Add a link to the pool if it becomes ready for another request.
    pub async fn keep(&self, mut link: Link) {
        let ready = timeout(KEPT_TIME, link.sender.ready()).await;
        if matches!(ready, Ok(Ok(()))) {
            let mut links = self.links.borrow_mut();
            let kept = links.entry(link.route.key()).or_default();
            if kept.len() < KEPT_MAX {
                link.idle_since.set(Some(Instant::now()));
                kept.push(link);
            }
        }
    }

    pub fn clear(&self) {
        drop(self.links.take());
    }

    fn forget(&self, key: &PoolKey, core: &Rc<RefCell<Core>>) {
        let mut links = self.links.borrow_mut();
        if let Some(kept) = links.get_mut(key) {
            kept.retain(|link| !Rc::ptr_eq(&link.core, core));
            if kept.is_empty() {
                links.remove(key);
            }
        }
    }
}
