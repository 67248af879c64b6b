//! Accepts connections, runs the TLS handshake, and chooses HTTP/2 or HTTP/1.1 from the first bytes.

use std::future::{Future, pending, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use rustls::pki_types::CertificateDer;
use rustls::server::{Acceptor, ClientHello};
use rustls::{Error, InvalidMessage, PeerIncompatible};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_rustls::LazyConfigAcceptor;

use super::{driver, http1};
use crate::error_text::words;
use crate::server::accounting::seats::Seat;
use crate::server::accounting::usage::Peer;
use crate::server::calls::Wire;
use crate::server::calls::connection::Connection;
use crate::server::handover::commands::Command;
use crate::server::handover::lanes;
use crate::server::handover::panics;
use crate::server::handover::queues::{Event, Payload, REJECTED};
use crate::server::http2::frames::PREFACE;
use crate::server::transport::door::{Admission, Arrival, Door, Serves};
use crate::server::transport::io::{Core, Sniffed, Transport};
use crate::server::transport::tls::{Current, Secured, hello, ip_of};
use crate::socket::{Socket, unmapped};
use crate::x509::Certificate;

/// The first byte of every TLS connection: a handshake record.
const TLS_HANDSHAKE: u8 = 0x16;
/// How long to wait when the process is out of descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

enum Listener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

impl Listener {
    async fn accept(&self) -> io::Result<(Socket, String)> {
        match self {
            Self::Tcp(listener) => {
                let (socket, address) = listener.accept().await?;
                Ok((Socket::tcp(socket)?, unmapped(address).to_string()))
            }
            Self::Unix(listener) => Ok((Socket::Unix(listener.accept().await?.0), "@".to_owned())),
        }
    }
}

/// Serve a connection that the first lane has accepted. If the system refuses to watch it, it is closed.
pub fn adopt(wire: &Rc<Wire>, arrival: Arrival) {
    if let Ok(socket) = arrival.socket.attach() {
        tokio::task::spawn_local(welcome(wire.clone(), socket, arrival.admission));
    }
}

/// Accept connections for as long as the task lives.
pub async fn serve(wire: Rc<Wire>, door: Door) -> io::Result<()> {
    let Door { socket, unix, file: _file, tls, also_plain, serves } = door;
    let listener = if unix {
        Listener::Unix(UnixListener::from_std(socket.into())?)
    } else {
        Listener::Tcp(TcpListener::from_std(socket.into())?)
    };
    loop {
        match listener.accept().await {
            Ok((socket, address)) => {
                if wire.limits.response_bytes > 0 {
                    socket.keep_little_unsent();
                }
                // While all seats are busy, further connections wait in the kernel.
                let ticket = wire.seats.admit().await;
                let number = lanes::choose(&wire.lanes);
                let (lane, tls) = (&wire.lanes[number], tls.clone());
                let admission =
                    Admission { address, tls, also_plain, serves, ticket, _occupancy: lane.occupancy.clone() };
                if number == 0 {
                    tokio::task::spawn_local(welcome(wire.clone(), socket, admission));
                } else if let Ok(socket) = socket.detach() {
                    lane.queues.command(Command::Adopt(Box::new(Arrival { socket, admission })));
                }
            }
            // The client has disconnected, or we are out of descriptors. Neither ends the listener.
            Err(_) => sleep(ACCEPT_RETRY).await,
        }
    }
}

async fn within<T>(limit: Option<Duration>, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    match limit {
        Some(limit) => timeout(limit, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())),
        None => work.await,
    }
}

/// Serve a connection until it closes, loses its seat or panics.
async fn welcome(wire: Rc<Wire>, socket: Socket, admission: Admission) {
    let Admission { address, tls, also_plain, serves, ticket, _occupancy } = admission;
    let visit = pin!(visit(&wire, socket, &address, tls, also_plain, serves, &ticket.seat));
    tokio::select! {
        biased;
        reason = poll_fn(|cx| ticket.seat.poll_evicted(cx)) => wire.refusals.note(reason, &address),
        _ = panics::contain_future(&wire.queues, visit) => {}
    }
}

async fn visit(
    wire: &Rc<Wire>,
    socket: Socket,
    address: &str,
    tls: Option<Arc<Current>>,
    also_plain: bool,
    serves: Serves,
    seat: &Arc<Seat>,
) {
    let name = tls.as_ref().map(|_| socket.name_from(address));
    let sniffed = Sniffed { head: BytesMut::new(), socket };
    let mut guest = Guest { address: address.to_owned(), ..Guest::default() };
    let shaken = within(wire.limits.handshake_timeout, shake_hands(sniffed, &mut guest, tls, also_plain)).await;
    let (transport, peer, standing) = match shaken {
        Ok(shaken) => shaken,
        Err(error) => {
            if let Some(name) = name.filter(|_| guest.speaks_tls) {
                wire.queues.push_if_room(guest.rejected(&name, &error));
            }
            return;
        }
    };
    let connection = Connection::new(peer, seat.clone());
    let _presence = wire.enter(&connection);
    let mut talk = pin!(talk(wire, transport, connection, serves));
    match standing {
        None => {
            drop(guest); // free it now, because connections live long
            talk.await;
        }
        Some(standing) => {
            guest.hello = BytesMut::new();
            tokio::select! {
                biased; // a client that has lost its standing must not get what is already queued for it
                why = standing.lost() => {
                    wire.queues.push_if_room(guest.rejected("", &io::Error::other(why)));
                }
                () = talk.as_mut() => {}
            }
        }
    }
}

/// Detect a connection's protocol and serve it until it closes.
pub async fn talk(wire: &Rc<Wire>, mut transport: Transport, connection: Rc<Connection>, serves: Serves) {
    let Ok(mut head) = within(wire.limits.header_timeout, first_bytes(&mut transport)).await else { return };
    if head.starts_with(PREFACE) {
        head.advance(PREFACE.len());
        driver::serve(wire.clone(), Core::new(transport, head), connection, serves).await;
    } else if expects_http2(&transport) || is_foreign_text(&head, serves.grpc && !connection.peer.is_secure) {
        if !head.is_empty() {
            wire.refusals.note("neither HTTP/1.1 nor HTTP/2", &connection.peer.address);
        }
    } else if serves.http && !head.is_empty() {
        let core = Core::new(transport, head).shared();
        core.borrow_mut().request_began = Some(tokio::time::Instant::now());
        http1::serve(wire.clone(), core, connection).await;
    }
}

fn expects_http2(transport: &Transport) -> bool {
    matches!(transport, Transport::Tls(stream) if stream.get_ref().1.alpn_protocol() == Some(b"h2"))
}

/// Whether the first line is empty, which hyper would skip without end. Where nothing but that line tells the protocols
/// apart (`is_shared`), any text without an HTTP version counts too: it may be a broken preface.
fn is_foreign_text(head: &[u8], is_shared: bool) -> bool {
    let Some(end) = head.iter().position(|byte| !(b' '..=b'~').contains(byte)) else { return false };
    let has_version = head[..end].windows(6).any(|part| part == b" HTTP/");
    matches!(head[end], b'\r' | b'\n') && (end == 0 || is_shared && !has_version)
}

/// A connected client's chain, kept in case later settings refuse it.
struct Standing {
    chain: Vec<CertificateDer<'static>>,
    accepted_by: Arc<Secured>,
    changes: watch::Receiver<Arc<Secured>>,
}

impl Standing {
    /// Wait until the certificate is revoked or its authority removed, and return Go's error text.
    async fn lost(mut self) -> String {
        while self.changes.changed().await.is_ok() {
            let secured = self.changes.borrow_and_update().clone();
            if let Err(why) = secured.check_again(&self.accepted_by, &self.chain) {
                return why;
            }
            self.accepted_by = secured;
        }
        pending().await
    }
}

/// Details of a handshake, collected for the log line if the client is rejected.
#[derive(Default)]
struct Guest {
    address: String,
    speaks_tls: bool,
    /// The first bytes that the client sent.
    hello: BytesMut,
    has_said_hello: bool,
    /// The cipher suites it offered.
    suites: String,
    names_groups: bool,
    /// The protocols it offered by ALPN, quoted.
    protocols: String,
    server_name: String,
    certificate: Certificate,
}

impl Guest {
    /// Build the REJECTED event. `_native.pyi` describes its payload.
    fn rejected(&self, connection: &str, error: &io::Error) -> Event {
        let error = match error.kind() {
            // Go reports "unexpected EOF" only for a partial ClientHello.
            io::ErrorKind::UnexpectedEof if self.has_said_hello || self.hello.is_empty() => "EOF".to_owned(),
            io::ErrorKind::UnexpectedEof => "unexpected EOF".to_owned(),
            io::ErrorKind::TimedOut => format!("read {connection}: i/o timeout"),
            _ if error.raw_os_error().is_some() => format!("read {connection}: read: {}", words(error)),
            _ => self.reason(error),
        };
        let addresses: Vec<_> = self.certificate.addresses.iter().map(|each| each.to_canonical().to_string()).collect();
        let (addresses, names) = (addresses.join(","), self.certificate.dns_names.join(","));
        let told = [&self.address, &self.server_name, &addresses, &names, &error].map(String::as_str).join("\0");
        Event::more(REJECTED, 0, Payload::Bytes(Bytes::from(told)))
    }
}

impl Guest {
    fn heard(&mut self, hello: &ClientHello<'_>) {
        hello.server_name().unwrap_or_default().clone_into(&mut self.server_name);
        self.has_said_hello = true;
        self.names_groups = hello.named_groups().is_some();
        let protocols = hello.alpn().into_iter().flatten().map(|name| format!("{:?}", String::from_utf8_lossy(name)));
        self.protocols = protocols.collect::<Vec<_>>().join(" ");
        self.suites = hello::hex(hello.cipher_suites().iter().map(|suite| u16::from(*suite)));
    }

    /// Go's text, which for some failures name what the client offered.
    fn reason(&self, error: &io::Error) -> String {
        let Some(found) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else { return words(error) };
        let trouble = match found {
            Error::InvalidMessage(InvalidMessage::MissingData(_)) => {
                Some("local error: tls: error decoding message".to_owned())
            }
            Error::InappropriateMessage { .. } | Error::InvalidMessage(_) if !self.has_said_hello => {
                hello::trouble(&self.hello)
            }
            Error::NoApplicationProtocol => {
                Some(format!("tls: client requested unsupported application protocols ([{}])", self.protocols))
            }
            Error::PeerIncompatible(found) => self.incompatible(found),
            _ => None,
        };
        trouble.unwrap_or_else(|| words(error))
    }

    fn incompatible(&self, found: &PeerIncompatible) -> Option<String> {
        let versions = || hello::versions(&self.hello).unwrap_or_default();
        match found {
            PeerIncompatible::NoKxGroupsInCommon | PeerIncompatible::NamedGroupsExtensionRequired
                if self.names_groups =>
            {
                Some("tls: no ECDHE curve supported by both client and server".to_owned())
            }
            PeerIncompatible::NoCipherSuitesInCommon
            | PeerIncompatible::NoKxGroupsInCommon
            | PeerIncompatible::NamedGroupsExtensionRequired => {
                let none = "tls: no cipher suite supported by both client and server";
                Some(format!("{none}; client offered: [{}]", self.suites))
            }
            // Clients before TLS 1.2 send no signature algorithms.
            PeerIncompatible::SignatureAlgorithmsExtensionRequired if versions().contains("303") => None,
            PeerIncompatible::SignatureAlgorithmsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::Tls13RequiredForQuic
            | PeerIncompatible::ServerDoesNotSupportTls12Or13 => {
                Some(format!("tls: client offered only unsupported versions: [{}]", versions()))
            }
            _ => None,
        }
    }
}

async fn shake_hands(
    mut sniffed: Sniffed,
    guest: &mut Guest,
    tls: Option<Arc<Current>>,
    also_plain: bool,
) -> io::Result<(Transport, Peer, Option<Standing>)> {
    let mut peer = Peer::new(guest.address.clone());
    let Some(tls) = tls else { return Ok((Transport::Plain(sniffed), peer, None)) };
    guest.speaks_tls = !also_plain;
    let mut head = BytesMut::new();
    read_more(&mut sniffed, &mut head).await?;
    let is_tls = head.first() == Some(&TLS_HANDSHAKE);
    guest.hello.clone_from(&head);
    sniffed.head = head;
    if also_plain && !is_tls {
        return Ok((Transport::Plain(sniffed), peer, None));
    }
    guest.speaks_tls = true;
    peer.is_secure = true;
    let hello = LazyConfigAcceptor::new(Acceptor::default(), sniffed).await?;
    guest.heard(&hello.client_hello());
    let changes = tls.changes();
    let secured = tls.get();
    let config = secured.config_for(&hello.client_hello());
    let stream = hello.into_stream(config).await?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    if let [leaf, ..] = chain {
        let certificate = Certificate::parse(leaf).unwrap_or_default();
        peer.common_name.clone_from(&certificate.common_name);
        peer.certificate_end = Some(certificate.end);
        guest.certificate = certificate;
    }
    secured.check(chain, ip_of(&guest.address)).await.map_err(io::Error::other)?;
    let standing = (!chain.is_empty()).then(|| Standing { chain: chain.to_vec(), accepted_by: secured, changes });
    Ok((Transport::Tls(Box::new(stream.into())), peer, standing))
}

/// Read until it is clear whether this is the HTTP/2 preface. The result is empty if the client sent nothing.
async fn first_bytes(transport: &mut Transport) -> io::Result<BytesMut> {
    let mut head = BytesMut::new();
    loop {
        let read = match transport {
            Transport::Plain(stream) => read_more(stream, &mut head).await?,
            Transport::Tls(stream) => read_more(stream.as_mut(), &mut head).await?,
            #[cfg(any(test, fuzzing))]
            Transport::Memory(stream) => read_more(stream, &mut head).await?,
        };
        let compared = head.len().min(PREFACE.len());
        if read == 0 || head.len() >= PREFACE.len() || head[..compared] != PREFACE[..compared] {
            return Ok(head);
        }
    }
}

async fn read_more<S: AsyncRead + Unpin>(stream: &mut S, into: &mut BytesMut) -> io::Result<usize> {
    let mut space = [0; 2048];
    let mut buf = ReadBuf::new(&mut space);
    poll_fn(|cx| Pin::new(&mut *stream).poll_read(cx, &mut buf)).await?;
    into.extend_from_slice(buf.filled());
    Ok(buf.filled().len())
}
