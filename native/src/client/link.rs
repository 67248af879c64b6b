//! Opens and monitors a channel's connection. The error texts are grpc-go's.

use std::os::fd::{AsRawFd, RawFd};
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use h2::client::SendRequest;
use http::uri::{Authority, Scheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, timeout, timeout_at};

use super::keep_alive::{KeepAlive, Monitored, NO_ACK, is_rebuke};
use crate::dial::{DialTls, Proxies, Proxy, Target, deadline_after};
use crate::error_text::words;
use crate::grpc::Status;
use crate::socket::Socket;

pub const UNAVAILABLE: u32 = 14;

/// The receive window of a stream. It is large because responses of many megabytes are common.
const WINDOW_BYTES: u32 = 8 << 20;
/// The connection's window holds many stream windows, so a few unread streams do not block the others.
const CONNECTION_WINDOW_BYTES: u32 = 512 << 20;

trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// The current connection, or the last dial error.
#[derive(Default)]
struct Present {
    sender: Option<SendRequest<Bytes>>,
    failure: Option<(u32, String)>,
}

/// Where and how a channel connects.
pub struct ChannelRoute {
    target: Target,
    proxy: Option<Proxy>,
    connect_timeout: Duration,
    keep_alive: Option<KeepAlive>,
    /// How often the server has ended a connection for too many pings.
    rebukes: AtomicU32,
    pub authority: Authority,
}

impl ChannelRoute {
    pub fn new(
        target: Target,
        authority: Option<String>,
        connect_timeout: Duration,
        keep_alive: Option<KeepAlive>,
    ) -> Result<Self, String> {
        let authority = authority.unwrap_or_else(|| target.authority());
        let authority = Authority::try_from(authority.clone()).map_err(|_| format!("bad authority {authority:?}"))?;
        // gRPC also tunnels plaintext connections through the proxy.
        let proxy = Proxies::from_environment().toward(&target);
        Ok(Self { target, proxy, connect_timeout, keep_alive, rebukes: AtomicU32::new(0), authority })
    }
}

/// A channel's connection, present or to be made.
pub struct ChannelLink {
    pub route: Arc<ChannelRoute>,
    tls: Option<Mutex<Arc<DialTls>>>,
    /// Held by each call, and by the link.
    pub users: Arc<()>,
    /// Held while dialling, so that calls at the same time share one connection, or its failure.
    present: tokio::sync::Mutex<Present>,
    /// The number of finished dial attempts.
    dialled: AtomicU64,
    driver: Mutex<Option<tokio::task::AbortHandle>>,
}

impl ChannelLink {
    pub fn new(route: Arc<ChannelRoute>, tls: Option<Arc<DialTls>>) -> Self {
        let (users, present, dialled, driver) = Default::default();
        Self { route, tls: tls.map(Mutex::new), users, present, dialled, driver }
    }

    pub fn scheme(&self) -> Scheme {
        if self.tls.is_some() { Scheme::HTTPS } else { Scheme::HTTP }
    }

    fn certificates(&self) -> Option<Arc<DialTls>> {
        self.tls.as_ref().map(|tls| tls.lock().expect("nobody panics while holding it").clone())
    }

    /// Use these certificates for future connections. A plaintext link stays plaintext.
    pub fn adopt(&self, fresh: Arc<DialTls>) {
        if let Some(own) = &self.tls {
            *own.lock().expect("nobody panics while holding it") = fresh;
        }
    }

    /// A connection that is ready for a request. Concurrent callers share the result of one dial attempt.
    pub async fn ready(&self) -> Result<SendRequest<Bytes>, Status> {
        let seen = self.dialled.load(Ordering::SeqCst);
        let mut present = self.present.lock().await;
        if let Some(living) = present.sender.take() {
            if let Ok(ready) = living.ready().await {
                present.sender = Some(ready.clone());
                return Ok(ready);
            }
        } else if seen != self.dialled.load(Ordering::SeqCst)
            && let Some((code, message)) = present.failure.clone()
        {
            return Err(Status { code, message });
        }
        let deadline = deadline_after(Some(self.route.connect_timeout));
        let attempt = timeout_at(deadline, self.connect(deadline)).await;
        let attempt = attempt.unwrap_or_else(|_| Err(dialling(&self.route.target.failure("i/o timeout"))));
        self.dialled.fetch_add(1, Ordering::SeqCst);
        present.failure = attempt.as_ref().err().map(|status| (status.code, status.message.clone()));
        let fresh = attempt?;
        present.sender = Some(fresh.clone());
        Ok(fresh)
    }

    async fn connect(&self, deadline: Instant) -> Result<SendRequest<Bytes>, Status> {
        let connecting = self.route.target.connect(None, self.route.proxy.as_ref(), deadline);
        let socket = connecting.await.map_err(|what| dialling(&what))?;
        let descriptor = match &socket {
            Socket::Tcp(socket) => socket.as_raw_fd(),
            Socket::Unix(socket) => socket.as_raw_fd(),
        };
        let wire: Box<dyn Duplex> = match self.certificates() {
            None => Box::new(socket),
            Some(tls) => Box::new(tls.shake_hands(&self.route.target, socket).await.map_err(|what| {
                let text = format!("connection error: desc = \"transport: authentication handshake failed: {what}\"");
                Status::new(UNAVAILABLE, text)
            })?),
        };
        let wire = Monitored::new(wire);
        let liveness = wire.liveness.clone();
        let mut builder = h2::client::Builder::new();
        builder
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .enable_push(false);
        let (sender, mut connection) = builder.handshake(wire).await.map_err(|error| unavailable(&error))?;
        let route = self.route.clone();
        let keep_alive = route.keep_alive.map(|keep| keep.slowed(route.rebukes.load(Ordering::Relaxed)));
        let pings = keep_alive.and_then(|keep| connection.ping_pong().map(|pings| (keep, pings)));
        let users = self.users.clone();
        // The calls on the connection report its errors.
        let driver = tokio::spawn(async move {
            let mut connection = std::pin::pin!(connection);
            let _hang_up = HangUp(descriptor); // dropped before the connection, which owns the descriptor
            match pings {
                None => drop(connection.await),
                Some((keep, pings)) => tokio::select! {
                    biased; // a broken connection also fails its ping, and its own error says more
                    ended = &mut connection => if ended.is_err_and(|error| is_rebuke(&error)) {
                        route.rebukes.fetch_add(1, Ordering::Relaxed);
                    },
                    // One more poll passes the reason on to the calls.
                    () = liveness.monitor(keep, pings, users) => drop(timeout(Duration::ZERO, connection).await),
                },
            }
        });
        *self.driver.lock().expect("nobody panics while holding it") = Some(driver.abort_handle());
        Ok(sender)
    }

    pub fn close(&self) {
        if let Some(driver) = self.driver.lock().expect("nobody panics while holding it").take() {
            driver.abort();
        }
    }
}

impl Drop for ChannelLink {
    fn drop(&mut self) {
        self.close();
    }
}

/// Shuts a socket down when dropped. Closing it would not reach the server while a forked child holds a copy.
struct HangUp(RawFd);

impl Drop for HangUp {
    fn drop(&mut self) {
        // SAFETY: a plain system call on a descriptor that is still open.
        unsafe { libc::shutdown(self.0, libc::SHUT_RDWR) };
    }
}

fn dialling(what: &str) -> Status {
    Status::new(UNAVAILABLE, format!("connection error: desc = \"transport: Error while dialing: {what}\""))
}

pub fn unavailable(error: &h2::Error) -> Status {
    let what = match error.get_io() {
        None => error.to_string(),
        Some(error) if error.to_string() == NO_ACK => return Status::new(UNAVAILABLE, NO_ACK),
        // Go reports a plain "EOF" for a close between two TLS records, even without close_notify.
        Some(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => "EOF".to_owned(),
        Some(error) => words(error),
    };
    Status::new(UNAVAILABLE, format!("error reading from server: {what}"))
}
