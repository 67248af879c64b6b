//! A connected socket, TCP or Unix, as one type.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};

/// TCP keepalive drops a silent peer after three unanswered probes.
const KEEPALIVE: TcpKeepalive =
    TcpKeepalive::new().with_time(Duration::from_secs(20)).with_interval(Duration::from_secs(10)).with_retries(3);

/// Turn `[::ffff:10.0.0.1]:1`, as a socket of both families reports an IPv4 address, into `10.0.0.1:1`.
pub fn unmapped(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

pub enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
}

/// A socket that belongs to no runtime, on its way to another thread.
pub enum Detached {
    Tcp(std::net::TcpStream),
    Unix(std::os::unix::net::UnixStream),
}

impl Detached {
    /// Register the socket with this thread's runtime.
    pub fn attach(self) -> io::Result<Socket> {
        match self {
            Self::Tcp(socket) => TcpStream::from_std(socket).map(Socket::Tcp),
            Self::Unix(socket) => UnixStream::from_std(socket).map(Socket::Unix),
        }
    }
}

macro_rules! each {
    ($self:expr, $socket:ident => $call:expr) => {
        match $self.get_mut() {
            Socket::Tcp($socket) => $call,
            Socket::Unix($socket) => $call,
        }
    };
}

impl Socket {
    /// Apply our socket options to an accepted or dialled connection.
    pub fn tcp(socket: TcpStream) -> io::Result<Self> {
        socket.set_nodelay(true)?;
        // Keepalive is best effort.
        let _ = SockRef::from(&socket).set_tcp_keepalive(&KEEPALIVE);
        Ok(Self::Tcp(socket))
    }

    /// Left alone, the kernel queues megabytes for a slow reader. They count against a container's memory, small
    /// responses wait behind them, and the reader's progress stays hidden. Bytes in flight are not limited.
    pub fn keep_little_unsent(&self) {
        #[cfg(target_os = "linux")]
        if let Self::Tcp(socket) = self {
            let _ = SockRef::from(socket).set_tcp_notsent_lowat(256 << 10);
        }
    }

    pub fn detach(self) -> io::Result<Detached> {
        match self {
            Self::Tcp(socket) => socket.into_std().map(Detached::Tcp),
            Self::Unix(socket) => socket.into_std().map(Detached::Unix),
        }
    }

    /// `tcp 127.0.0.1:40000->127.0.0.1:2380`: a connection by its two ends, as Go's net package names it.
    pub fn name(&self) -> String {
        match self {
            Self::Tcp(socket) => match (socket.local_addr(), socket.peer_addr()) {
                (Ok(here), Ok(there)) => format!("tcp {here}->{there}"),
                _ => "tcp".to_owned(),
            },
            Self::Unix(_) => "unix @->@".to_owned(),
        }
    }

    /// Like `name`, for a connection accepted from `there`. It works after the peer has disconnected.
    pub fn name_from(&self, there: &str) -> String {
        match self {
            Self::Tcp(socket) => match socket.local_addr().map(unmapped) {
                Ok(here) => format!("tcp {here}->{there}"),
                Err(_) => format!("tcp {there}"),
            },
            Self::Unix(_) => self.name(),
        }
    }
}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        each!(self, socket => Pin::new(socket).poll_read(cx, buf))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        each!(self, socket => Pin::new(socket).poll_write(cx, buf))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        each!(self, socket => Pin::new(socket).poll_write_vectored(cx, bufs))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        each!(self, socket => Pin::new(socket).poll_shutdown(cx))
    }
}
