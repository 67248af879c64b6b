//! Finds out that a server has fallen silent.
//!
//! As in grpc-go, any byte from the server is a sign of life. On a slow link, the answer to a ping may wait behind
//! megabytes of a response.

use std::io;
use std::pin::{pin, Pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{ready, Context, Poll};
use std::time::Duration;

use h2::{Ping, PingPong};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{sleep, timeout, Instant};

pub const NO_ACK: &str = "keepalive ping failed to receive ACK within timeout";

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

    /// Ping the server after each silence, and return if it stays silent. Reading then fails with `NO_ACK`.
    pub async fn monitor(&self, keep: KeepAlive, mut pings: PingPong, users: Arc<()>) {
        loop {
            self.silence_of(keep.every).await;
            // The link and this task each hold one reference.
            if !keep.idle && Arc::strong_count(&users) <= 2 {
                sleep(keep.every).await;
                continue;
            }
            let mut pong = pin!(pings.ping(Ping::opaque()));
            let answered = match timeout(keep.patience, &mut pong).await {
                Ok(answer) => answer.is_ok(),
                Err(_) => tokio::select! {
                    answer = pong => answer.is_ok(),
                    () = self.silence_of(keep.every.saturating_add(keep.patience)) => false,
                },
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
