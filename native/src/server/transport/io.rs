//! Buffers one connection's bytes between the socket (or TLS) and the HTTP layer.
//!
//! An HTTP library that owns the socket flushes after every frame larger than 256 bytes, and reads only into the space
//! left in its buffer. Here the output of one poll goes out in one `write`, and reads take 64 KiB at a time. This
//! matters because socket calls are most of the cost of a small request.
//!
//! Connections take turns, by bytes. The task that drives one must call `begin_turn` before every poll of it, and
//! `flush` afterwards.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsStream;

use crate::socket::Socket;

/// One read from the socket, at most.
pub const READ_BYTES: usize = 64 << 10;
/// A connection gives way to the others once it has read so much, or written so much.
pub const TURN_BYTES: usize = 256 << 10;
/// Unwritten bytes beyond which the HTTP library has to wait, and the most that one of its writes adds.
const WRITE_BYTES_MAX: usize = 256 << 10;
/// A write buffer larger than this is not kept while idle.
const WRITE_BYTES_KEPT: usize = 32 << 10;
/// How long we wait for a client to close after we have, and how many of its bytes we discard meanwhile.
pub const LINGER: Duration = Duration::from_secs(1);
pub const FORGOTTEN_BYTES_MAX: u64 = 32 << 20;

/// A socket together with the bytes that were read to detect its protocol.
pub struct Sniffed {
    pub head: BytesMut,
    pub socket: Socket,
}

pub enum Transport {
    Plain(Sniffed),
    Tls(Box<TlsStream<Sniffed>>),
    #[cfg(any(test, fuzzing))]
    Memory(tokio::io::DuplexStream),
}

impl AsyncRead for Sniffed {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if !this.head.is_empty() {
            let length = this.head.len().min(buf.remaining());
            buf.put_slice(&this.head.split_to(length));
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut this.socket).poll_read(cx, buf)
    }
}

impl AsyncWrite for Sniffed {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().socket).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(cx)
    }
}

macro_rules! each_transport {
    ($self:expr, $stream:ident => $call:expr) => {
        match $self {
            Transport::Plain($stream) => $call,
            Transport::Tls($stream) => $call,
            #[cfg(any(test, fuzzing))]
            Transport::Memory($stream) => $call,
        }
    };
}

/// What a connection has done in the present poll of its task.
#[derive(Default)]
struct Turn {
    read_bytes: usize,
    written_bytes: usize,
    is_used_up: bool,
}

/// The state of one connection's bytes. Over HTTP/1.1 the library (as `Io`) and the task that drives it share it.
pub struct Core {
    transport: Transport,
    unread: BytesMut,
    /// HTTP/2: `unread` may begin with complete frames, such as those left while the event queue was full.
    pub has_whole: bool,
    unwritten: BytesMut,
    /// TLS has taken bytes that the socket has not.
    tls_holds_output: bool,
    turn: Turn,
    /// The socket had nothing more to read in this poll; its waker is registered.
    dry: bool,
    pub ended: bool,
    pub last_read: Instant,
    /// Totals over the life of the connection.
    pub read_bytes: u64,
    pub written_bytes: u64,
    /// The value of `read_bytes` when we closed our half.
    goodbye_bytes: u64,
    /// HTTP/1.1: no request is in progress, so the next byte starts one and sets `request_began`.
    pub between_requests: bool,
    pub request_began: Option<Instant>,
    /// HTTP/1.1: a half-close cancels the current request.
    pub ends_with_half: bool,
    /// Ignore write errors. Outgoing connections set this to read a response that the server sent before closing.
    pub hears_out: bool,
}

impl Core {
    pub fn new(transport: Transport, unread: BytesMut) -> Self {
        Self {
            transport,
            has_whole: !unread.is_empty(),
            unread,
            unwritten: BytesMut::new(),
            tls_holds_output: false,
            turn: Turn::default(),
            dry: false,
            ended: false,
            last_read: Instant::now(),
            read_bytes: 0,
            written_bytes: 0,
            goodbye_bytes: 0,
            between_requests: true,
            request_began: None,
            ends_with_half: false,
            hears_out: false,
        }
    }

    pub fn shared(self) -> Rc<RefCell<Self>> {
        Rc::new(RefCell::new(self))
    }

    pub fn begin_turn(&mut self) {
        self.turn = Turn::default();
        self.dry = false;
    }

    /// Go on once all other tasks have run and the sockets have been looked at. A task that woke itself would get dozens
    /// of turns before that.
    pub fn give_way(&mut self, cx: &mut Context<'_>) {
        self.turn.is_used_up = true;
        let _ = pin!(yield_now()).poll(cx);
    }

    /// Whether there is more to do at once, so that the thread will not sleep.
    pub fn has_given_way(&self) -> bool {
        self.turn.is_used_up
    }

    fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !self.unread.is_empty() {
            let length = self.unread.len().min(buf.remaining());
            buf.put_slice(&self.unread[..length]);
            self.unread.advance(length);
            if self.unread.is_empty() {
                self.unread = BytesMut::new();
            }
        } else if self.dry {
            // The waker is registered with the socket.
            return Poll::Pending;
        } else if self.turn.read_bytes >= TURN_BYTES {
            self.dry = true;
            self.give_way(cx);
            return Poll::Pending;
        } else {
            ready!(self.fill(cx, buf))?;
        }
        Poll::Ready(Ok(()))
    }

    /// Fill `into` with the kept bytes and one more read; it must have room for both. Returns 0 at the end of input.
    pub fn poll_more(&mut self, cx: &mut Context<'_>, into: &mut [u8]) -> Poll<io::Result<usize>> {
        let (kept, space) = into.split_at_mut(self.unread.len());
        let mut length = 0;
        if !std::mem::take(&mut self.has_whole) {
            let mut space = ReadBuf::new(space);
            ready!(each_transport!(&mut self.transport, stream => Pin::new(stream).poll_read(cx, &mut space)))?;
            length = space.filled().len();
            self.note_read(length);
            if self.ended {
                return Poll::Ready(Ok(0));
            }
        }
        kept.copy_from_slice(&self.unread);
        length += kept.len();
        self.unread = BytesMut::new();
        Poll::Ready(Ok(length))
    }

    /// Check for a half-close while the HTTP library is not reading.
    pub fn poll_end(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        if self.unread.is_empty()
            && !self.ended
            && !self.dry
            && let Poll::Ready(read) = self.fill(cx, &mut ReadBuf::new(&mut []))
        {
            read?;
        }
        Ok(self.ended)
    }

    /// Keep unprocessed bytes for the next `poll_more`.
    pub fn keep(&mut self, rest: &[u8]) {
        self.unread.extend_from_slice(rest);
    }

    fn note_read(&mut self, bytes: usize) {
        self.ended = bytes == 0;
        self.read_bytes += bytes as u64;
        self.last_read = Instant::now();
    }

    /// One read from the transport; what does not fit into `buf` is kept. A scratch buffer serves all connections: an
    /// idle one owns no memory for reading.
    fn fill(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        thread_local! {
            static SCRATCH: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES]);
        }
        if self.ended {
            return Poll::Ready(Ok(()));
        }
        SCRATCH.with_borrow_mut(|scratch| {
            let mut space = ReadBuf::new(scratch);
            if each_transport!(&mut self.transport, stream => Pin::new(stream).poll_read(cx, &mut space))?.is_pending()
            {
                self.dry = true;
                return Poll::Pending;
            }
            let bytes = space.filled();
            let (now, later) = bytes.split_at(bytes.len().min(buf.remaining()));
            buf.put_slice(now);
            self.unread.extend_from_slice(later);
            self.turn.read_bytes += bytes.len();
            self.note_read(bytes.len());
            if self.between_requests && self.request_began.is_none() && !self.ended {
                self.request_began = Some(self.last_read);
            }
            Poll::Ready(Ok(()))
        })
    }

    fn poll_write(&mut self, cx: &mut Context<'_>, bufs: &[io::IoSlice<'_>]) -> Poll<io::Result<usize>> {
        if self.unwritten.len() >= WRITE_BYTES_MAX {
            self.flush(cx)?;
            if self.unwritten.len() >= WRITE_BYTES_MAX {
                return Poll::Pending;
            }
        }
        let mut taken = 0;
        for buf in bufs {
            let length = buf.len().min(WRITE_BYTES_MAX - taken);
            self.unwritten.extend_from_slice(&buf[..length]);
            taken += length;
        }
        Poll::Ready(Ok(taken))
    }

    /// Write as much of the buffer as the socket accepts and the turn allows. If some remains, the waker is registered.
    pub fn flush(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        while !self.unwritten.is_empty() {
            if self.turn.written_bytes >= TURN_BYTES {
                self.give_way(cx);
                return Ok(());
            }
            match each_transport!(&mut self.transport, stream => Pin::new(stream).poll_write(cx, &self.unwritten)) {
                Poll::Pending => return Ok(()),
                // The next read returns the response or the connection's error.
                Poll::Ready(Err(_)) if self.hears_out => self.unwritten.clear(),
                Poll::Ready(Err(error)) => return Err(error),
                Poll::Ready(Ok(0)) => return Err(io::ErrorKind::WriteZero.into()),
                Poll::Ready(Ok(written)) => {
                    self.unwritten.advance(written);
                    self.written_bytes += written as u64;
                    self.turn.written_bytes += written;
                }
            }
        }
        if let Transport::Tls(stream) = &mut self.transport {
            match Pin::new(stream).poll_flush(cx) {
                Poll::Ready(Err(error)) if !self.hears_out => return Err(error),
                flushed => self.tls_holds_output = flushed.is_pending(),
            }
        }
        if self.unwritten.capacity() > WRITE_BYTES_KEPT {
            self.unwritten = BytesMut::new();
        } else {
            self.unwritten.clear();
        }
        Ok(())
    }

    pub fn has_unwritten(&self) -> bool {
        !self.unwritten.is_empty() || self.tls_holds_output
    }

    pub fn unwritten_bytes(&self) -> usize {
        self.unwritten.len()
    }

    /// The write buffer, for appending.
    pub fn out(&mut self) -> &mut BytesMut {
        &mut self.unwritten
    }

    fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.flush(cx)?;
        if self.has_unwritten() {
            return Poll::Pending;
        }
        each_transport!(&mut self.transport, stream => Pin::new(stream).poll_shutdown(cx))
    }
}

impl Core {
    /// Close our half, then discard input until the peer closes its own.
    pub fn poll_goodbye(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.begin_turn();
        ready!(self.poll_shutdown(cx))?;
        if self.goodbye_bytes == 0 {
            self.goodbye_bytes = self.read_bytes;
        }
        self.unread = BytesMut::new();
        let mut forgotten = [0; 4096];
        while !self.ended && !self.dry {
            if self.read_bytes > self.goodbye_bytes + FORGOTTEN_BYTES_MAX {
                return Poll::Ready(Ok(()));
            }
            ready!(self.fill(cx, &mut ReadBuf::new(&mut forgotten)))?;
            self.unread = BytesMut::new();
        }
        if self.ended { Poll::Ready(Ok(())) } else { Poll::Pending }
    }
}

/// Drain a connection before closing it. Unread input would cause a reset, and the client could lose our last response.
pub async fn linger(time: Duration, mut say_goodbye: impl FnMut(&mut Context<'_>) -> Poll<io::Result<()>>) {
    let _ = timeout(time, poll_fn(|cx| say_goodbye(cx))).await;
}

/// The HTTP library's end of a connection.
pub struct Io(pub Rc<RefCell<Core>>);

impl AsyncRead for Io {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.0.borrow_mut().poll_read(cx, buf)
    }
}

impl AsyncWrite for Io {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.0.borrow_mut().poll_write(cx, &[io::IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.0.borrow_mut().poll_write(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    /// Deferred: the driving task writes once, after its poll.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.borrow_mut().poll_shutdown(cx)
    }
}

impl hyper::rt::Read for Io {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        mut cursor: hyper::rt::ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        // SAFETY: `ReadBuf` only ever initialises bytes, and the cursor is advanced by what it reports as filled.
        unsafe {
            let mut buf = ReadBuf::uninit(cursor.as_mut());
            ready!(self.0.borrow_mut().poll_read(cx, &mut buf))?;
            let filled = buf.filled().len();
            cursor.advance(filled);
        }
        Poll::Ready(Ok(()))
    }
}

impl hyper::rt::Write for Io {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        AsyncWrite::poll_write(self, cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        AsyncWrite::poll_write_vectored(self, cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        AsyncWrite::poll_flush(self, cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        AsyncWrite::poll_shutdown(self, cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn a_socket_that_takes_everything_gets_it_in_turns() {
        let (near, _far) = duplex(100 * TURN_BYTES);
        let mut core = Core::new(Transport::Memory(near), BytesMut::new());
        let (part, mut turns) = (vec![0; TURN_BYTES], Vec::new());
        poll_fn(|cx| {
            core.begin_turn();
            while core.written_bytes < 4 * TURN_BYTES as u64
                && core.poll_write(cx, &[io::IoSlice::new(&part)]).is_ready()
            {}
            core.flush(cx).unwrap();
            turns.push((core.written_bytes / TURN_BYTES as u64, core.has_given_way()));
            if core.has_unwritten() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
        assert_eq!(turns, [(1, true), (2, true), (3, true), (4, true), (5, false)]);
    }
}
