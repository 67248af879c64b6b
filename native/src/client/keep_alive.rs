//! Finds out that a server has fallen silent.
//!
//! As in grpc-go, any byte from the server is a sign of life. On a slow link, the answer to a ping may wait behind
//! megabytes of a response.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use h2::{Ping, PingPong};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, sleep};

pub const NO_ACK: &str = "keepalive ping failed to receive ACK within timeout";
/// After a suspension of this process, timers fire before it has read what arrived meanwhile.
const TIME_TO_READ: Duration = Duration::from_millis(20);

/// The settings for keepalive pings.
#[derive(Clone, Copy)]
pub struct KeepAlive {
    /// How long the server may be silent before it is pinged.
    pub every: Duration,
    /// How much longer it may be silent then.
    pub patience: Duration,
    /// Whether to ping while no call is open.
    pub idle: bool,
}

impl KeepAlive {
    /// Double the interval for each rebuke, as grpc-go does.
    pub fn slowed(self, rebukes: u32) -> Self {
        Self { every: self.every.saturating_mul(2u32.saturating_pow(rebukes)), ..self }
    }
}

/// Whether the server has ended the connection because we pinged too often.
pub fn is_rebuke(error: &h2::Error) -> bool {
    error.is_go_away() && error.to_string().contains("too_many_pings")
}

/// What is known of the server at the other end of one connection.
pub struct Liveness {
    last_read: Mutex<Instant>,
    is_given_up: AtomicBool,
}

impl Liveness {
    fn silent_for(&self) -> Duration {
        self.last_read.lock().expect("nobody panics while holding it").elapsed()
    }

    async fn silence_of(&self, length: Duration) {
        while let Some(left) = length.checked_sub(self.silent_for()) {
            sleep(left).await;
        }
    }

    async fn silence_after_ping(&self, keep: KeepAlive) {
        sleep(keep.patience).await;
        let limit = keep.every.saturating_add(keep.patience);
        loop {
            self.silence_of(limit).await;
            sleep(TIME_TO_READ).await;
            if self.silent_for() >= limit {
                return;
            }
        }
    }

    /// Ping the server after each silence, and return if it stays silent. Reading then fails with `NO_ACK`.
    pub async fn monitor(&self, keep: KeepAlive, mut pings: PingPong, users: Arc<()>) {
        loop {
            self.silence_of(keep.every).await;
            // The link and this task each hold one reference.
            if !keep.idle && Arc::strong_count(&users) <= 2 {
                sleep(keep.every).await;
                continue;
            }
            let answered = tokio::select! {
                answer = pings.ping(Ping::opaque()) => answer.is_ok(),
                () = self.silence_after_ping(keep) => false,
            };
            if !answered {
                self.is_given_up.store(true, Ordering::Relaxed);
                return;
            }
        }
    }
}

/// A socket that records its reads in `liveness`.
pub struct Monitored<T> {
    socket: T,
    pub liveness: Arc<Liveness>,
}

impl<T> Monitored<T> {
    pub fn new(socket: T) -> Self {
        let liveness = Liveness { last_read: Mutex::new(Instant::now()), is_given_up: AtomicBool::new(false) };
        Self { socket, liveness: Arc::new(liveness) }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Monitored<T> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.liveness.is_given_up.load(Ordering::Relaxed) {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, NO_ACK)));
        }
        let read = ready!(Pin::new(&mut self.socket).poll_read(cx, buffer));
        *self.liveness.last_read.lock().expect("nobody panics while holding it") = Instant::now();
        Poll::Ready(read)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Monitored<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, data)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(cx, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
