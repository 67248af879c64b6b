//! Fuzzes a whole HTTP/2 connection, in memory and in virtual time.
//!
//! The first byte of the input chooses the settings. The rest is a script for the client, the application and the clock.

use std::io::Write;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use tokio::io::{DuplexStream, duplex};
use tokio::runtime::{Builder, LocalOptions};
use tokio::task::spawn_local;
use tokio::time::advance;

use super::application::{self, Application};
use super::client::{Client, settle};
use crate::fuzz::{Cost, END, FuzzTarget, Input};
use crate::server::accounting::counts::Counts;
use crate::server::accounting::limits::Limits;
use crate::server::accounting::seats::Seats;
use crate::server::accounting::usage::Peer;
use crate::server::calls::Wire;
use crate::server::calls::connection::Connection;
use crate::server::calls::methods::Methods;
use crate::server::handover::commands::Command;
use crate::server::handover::lanes::Lane;
use crate::server::handover::queues::Queues;
use crate::server::http2::frames::{self, ACK, END_HEADERS, END_STREAM, PAYLOAD_BYTES_MAX};
use crate::server::http2::hpack::Encoder;
use crate::server::incoming::accept;
use crate::server::thread;
use crate::server::transport::door::Serves;
use crate::server::transport::io::Transport;
use crate::wake::Bell;

/// The constant covers what `limits` lets a client hold, and the buffers of one connection.
pub const TARGET: FuzzTarget = FuzzTarget {
    name: "http2",
    run,
    seeds,
    bytes: Cost { constant: 4 << 20, per_byte: 256 },
    microseconds: Cost { constant: 30_000, per_byte: 100 },
};

// The settings.
const NO_GRPC: u8 = 1;
const NO_HTTP: u8 = 2;
const SECURE: u8 = 4;
const FEW_STREAMS: u8 = 8;
const FEW_EVENTS: u8 = 16;
const LITTLE_MEMORY: u8 = 32;
const NARROW_PIPE: u8 = 64;

// The steps of a script. The first three only add to what the client has to send.
const FRAME: u8 = 0;
const ZEROS: u8 = 1;
const BYTES: u8 = 2;
const SEND_ALL: u8 = 3;
const SEND_SOME: u8 = 4;
const RECEIVE: u8 = 5;
const HEAR: u8 = 6;
const ANSWER: u8 = 7;
const WAIT: u8 = 8;
const SAY_GOODBYE: u8 = 9;

fn run(input: &[u8]) {
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true);
    builder.build_local(LocalOptions::default()).unwrap().block_on(play(Input(input)));
}

async fn play(mut script: Input<'_>) {
    let settings = script.byte();
    let wire = wire(limits(settings));
    let (near, far) = duplex(if settings & NARROW_PIPE != 0 { 1 << 10 } else { 128 << 10 });
    let lane = wire.clone();
    let commands = spawn_local(async move { thread::run(&lane).await });
    let connection = spawn_local(serve(wire.clone(), far, settings));
    let (mut client, mut application) = (Client::new(near), Application::new(&wire));
    while !script.0.is_empty() && !connection.is_finished() {
        match script.byte() % (SAY_GOODBYE + 1) {
            FRAME => client.put(script.byte(), script.byte(), script.byte(), script.piece()),
            ZEROS => client.put_zeros(script.byte(), script.number().min(PAYLOAD_BYTES_MAX)).await,
            BYTES => client.unsent.extend(script.piece()),
            SEND_ALL => client.send(usize::MAX).await,
            SEND_SOME => client.send(script.byte().into()).await,
            RECEIVE => client.receive(script.number() << 4).await,
            HEAR => application.hear(script.byte().into()).await,
            ANSWER => application.answer(&mut script).await,
            WAIT => {
                advance(Duration::from_millis(1 << (script.byte() % 17))).await;
                settle().await;
            }
            _ => wire.say_goodbye(),
        }
    }
    client.send(usize::MAX).await;
    client.receive(usize::MAX).await;
    drop(client);
    // The server notices that the client has left only while there is room for events.
    while !connection.is_finished() {
        application.hear(usize::MAX).await;
    }
    wire.queues.command(Command::Shutdown { grace: Duration::ZERO });
    commands.await.unwrap();
    connection.await.unwrap();
    application.hear(usize::MAX).await;
    assert!(application.has_no_calls(), "a call has outlived its connection");
}

/// Limits that a short script can reach.
fn limits(settings: u8) -> Limits {
    let seconds = |seconds| Some(Duration::from_secs(seconds));
    Limits {
        recv_message_bytes: if settings & LITTLE_MEMORY != 0 { 64 << 10 } else { 8 << 10 },
        http_body_bytes: 8 << 10,
        answer_bytes: 0,
        concurrent_streams: if settings & FEW_STREAMS != 0 { 2 } else { 0 },
        header_timeout: seconds(30),
        handshake_timeout: None,
        stalled_timeout: seconds(60),
        keepalive_interval: seconds(60),
        keepalive_timeout: Duration::from_secs(20),
        keepalive_min_time: seconds(5),
        stream_backlog_bytes: 1 << 10,
        max_pending_events: if settings & FEW_EVENTS != 0 { 2 } else { 64 },
        header_bytes: 32 << 10,
        connections: 0,
        calls_make_way: false,
        held_bytes: if settings & LITTLE_MEMORY != 0 { 32 << 10 } else { 1 << 20 },
        request_bytes: if settings & LITTLE_MEMORY != 0 { 16 << 10 } else { 0 },
        response_bytes: if settings & LITTLE_MEMORY != 0 { 16 << 10 } else { 0 },
        read_ahead_bytes: 0,
        http_rules_over_tls: true,
        cut_prefixes: vec!["/cut".into()],
        tripwire: None,
    }
}

fn wire(limits: Limits) -> Rc<Wire> {
    static BELL: LazyLock<Arc<Bell>> = LazyLock::new(|| Arc::new(Bell::new().unwrap()));
    let methods = vec![("/s/Unary".into(), false), ("/s/Stream".into(), true)];
    let counts = Counts::new(methods.len(), vec![Duration::from_secs(1)], "caller".into());
    let lanes = Arc::new([Lane::new(Queues::new(BELL.clone(), &limits), counts)]);
    let seats = Seats::new(&limits);
    Wire::new(lanes, 0, limits, Methods::new(methods), Arc::default(), seats, vec!["/upload".into()])
}

async fn serve(wire: Rc<Wire>, pipe: DuplexStream, settings: u8) {
    let ticket = wire.seats.admit().await;
    let peer = Peer { is_secure: settings & SECURE != 0, ..Peer::new("client".into()) };
    let serves = Serves { grpc: settings & NO_GRPC == 0, http: settings & NO_HTTP == 0 };
    let connection = Connection::new(peer, ticket.seat.clone());
    let _presence = wire.enter(&connection);
    tokio::select! {
        biased;
        _ = std::future::poll_fn(|cx| ticket.seat.poll_evicted(cx)) => {}
        () = accept::talk(&wire, Transport::Memory(pipe), connection, serves) => {}
    }
}

fn seeds() -> Vec<Vec<u8>> {
    use application::{CONSUME, FINISH, HANG_UP, HTTP_OPEN, HTTP_REPLY, REPLY, SEND};
    let frame = |kind, flags, stream, payload: &[u8]| [&[FRAME, kind, flags, stream], payload, END].concat();
    let request = |stream, flags, method, path, more: &[(&str, &str)]| {
        let pseudos = [(":method", method), (":scheme", "http"), (":path", path), (":authority", "a")];
        frame(frames::HEADERS, flags, stream, &block(&[&pseudos, more].concat()))
    };
    let call = |stream, path, more: &[(&str, &str)]| {
        request(stream, END_HEADERS, "POST", path, &[&[("content-type", "application/grpc")], more].concat())
    };
    let data = |stream, flags, payload: &[u8]| frame(frames::DATA, flags, stream, payload);
    let answer = |kind, size: u8| vec![SEND_ALL, HEAR, 9, ANSWER, 0, kind, size, 9, RECEIVE, 255, 0];
    let wait = |power| vec![SEND_ALL, WAIT, power];
    let window = |stream| frame(frames::WINDOW_UPDATE, 0, stream, &[0, 64, 0, 0]);
    let ping = || frame(frames::PING, 0, 0, b"12345678");
    let message = b"\0\0\0\0\x02hi";
    let unary = |stream| [call(stream, "/s/Unary", &[("te", "trailers")]), data(stream, END_STREAM, message)].concat();
    let stream = |more| call(1, "/s/Stream", more);
    let gzip = [("grpc-encoding", "gzip"), ("caller", "3.7")];
    let post = |path, more| request(1, END_HEADERS, "POST", path, more);
    let zeros = |count| [ZEROS, 1, 64, 0].repeat(count);
    let scripts = [
        vec![unary(1), answer(REPLY, 0), ping(), wait(7), unary(3), answer(FINISH, 0), ping(), ping(), ping(), ping()],
        vec![unary(1), answer(REPLY, 255), window(1), window(0), answer(REPLY, 0)],
        vec![stream(&[]), data(1, 0, &message[..3]), answer(SEND, 99), data(1, 1, &message[3..]), answer(FINISH, 0)],
        vec![stream(&gzip), data(1, 0, &gzipped(b"hello")), answer(SEND, 0), data(1, 0, &gzipped(&[7; 5000]))],
        vec![stream(&[("grpc-timeout", "100m")]), answer(SEND, 0), wait(9), frame(frames::RST_STREAM, 0, 1, &[0; 4])],
        vec![stream(&[]), answer(SEND, 255).repeat(20), frame(frames::SETTINGS, 0, 0, b"\0\x04\0\x01\0\0"), wait(16)],
        vec![stream(&[]), vec![SEND_ALL, SAY_GOODBYE], frame(frames::PING, ACK, 0, b"goodbye!"), unary(3), wait(12)],
        vec![post("/a?b", &[("content-length", "2")]), data(1, END_STREAM, b"{}"), answer(HTTP_REPLY, 1)],
        vec![post("/cut", &[("host", "h")]), zeros(1), frame(frames::HEADERS, 5, 1, b""), answer(HANG_UP, 0)],
        vec![post("/upload", &[]), zeros(9), answer(CONSUME, 255), zeros(40), answer(HTTP_OPEN, 1), data(1, 1, b"")],
        vec![
            request(1, END_STREAM, "HEAD", "/", &[]),
            frame(frames::CONTINUATION, 4, 1, b"\x90"),
            answer(HTTP_OPEN, 1),
        ],
        vec![
            frame(frames::HEADERS, 0x2d, 1, b"\x01\0\0\0\0\x07\x82\x86\x84\x41\x82\x18\xff\xbe\0"),
            wait(16),
            wait(15),
        ],
        vec![
            frame(frames::PRIORITY, 0, 1, &[0; 5]),
            vec![BYTES, 0, 0, 0, 7, 0, 0, 0, 0, 0],
            END.into(),
            vec![SEND_SOME],
        ],
    ];
    let hello = frame(frames::SETTINGS, 0, 0, b"\0\x01\0\0\x10\0\0\x02\0\0\0\0\0\x05\0\x01\0\0");
    let seed = |settings, script: &[Vec<u8>]| [vec![settings], hello.clone(), script.concat()].concat();
    let tight = SECURE | FEW_STREAMS | FEW_EVENTS | LITTLE_MEMORY | NARROW_PIPE;
    scripts.iter().flat_map(|script| [seed(0, script), seed(tight, script)]).collect()
}

fn block(headers: &[(&str, &str)]) -> Vec<u8> {
    let mut block = bytes::BytesMut::new();
    for (name, value) in headers {
        Encoder::default().header(name.as_bytes(), value.as_bytes(), &mut block);
    }
    block.into()
}

/// A compressed gRPC message.
fn gzipped(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(content).unwrap();
    let packed = encoder.finish().unwrap();
    [&[1], &(packed.len() as u32).to_be_bytes()[..], &packed].concat()
}
