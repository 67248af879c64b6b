//! Decides when a client may send more, so that requests stay within `Limits::request_bytes`. A request that waits
//! lies in its client's memory, not in ours. docs/flow-control.md has the design.
//!
//! The connections of all lanes take turns here, in the order in which they ask. No wait lasts longer than `PATIENCE`
//! for the first in a line, so one request goes on even if others are never answered.

use std::future::{poll_fn, Future};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{timeout, Instant};

use super::seats::{Seat, Seats};
use super::usage::{Gauge, Portion, Totals, LIGHT_BYTES};

/// The receive window of an HTTP/2 connection: what a client may have sent before it learns that it must wait.
pub const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
/// An admitted message no longer counts against other connections after this long, or after so long without a byte.
pub const RESERVED_FOR: Duration = Duration::from_millis(500);
pub const SILENCE: Duration = Duration::from_millis(50);
pub const NO_MEMORY: &str = "memory for requests";
const SENT_AT_ONCE: &str = "memory for requests that were sent at once";
pub const PATIENCE: Duration = Duration::from_secs(1);
const LOOK_INTERVAL: Duration = Duration::from_millis(5);
/// A request in progress is held this many times, and one that is still arriving only once.
const COPIES: usize = 4;

/// The two lines of one server. tokio's mutex is first come, first served.
#[derive(Default)]
pub struct Gate {
    messages: Mutex<()>,
    sockets: Mutex<()>,
    /// The unfinished requests of the connections in that line. No waiting frees these.
    paused: Arc<Gauge>,
}

/// What the requests hold that can be made to wait, in the units of the limit.
fn held(totals: &Totals) -> usize {
    totals.requests.heavy() + totals.arriving.all() / COPIES
}

/// Whether requests would use up their share once this connection's have arrived, so that it must ask for its turn.
pub fn is_short(seat: &Seat, limit: usize) -> bool {
    limit > 0 && held(&seat.all.totals) + seat.usage.arriving.own() > limit
}

/// Whether what was sent without asking has used up a second share. One connection alone never causes that.
pub fn is_flooded(all: &Seats, limit: usize) -> bool {
    held(&all.totals) > all.gate.paused.all() / COPIES + 2 * limit + CONNECTION_WINDOW_BYTES as usize
}

/// Whether this connection has a part in a flood.
pub fn floods(seat: &Seat) -> bool {
    seat.usage.requests.own() + seat.usage.arriving.own() / COPIES > LIGHT_BYTES
}

/// Whether unfinished requests alone use up the share.
pub fn is_clogged(totals: &Totals, limit: usize) -> bool {
    limit > 0 && totals.arriving.all() / COPIES > limit
}

/// The size to reserve for a plain HTTP body, which need not announce its length.
pub fn expected_bytes(length: Option<u64>, most: usize) -> usize {
    length.map_or(most / 4, |length| length.min(most as u64) as usize)
}

/// Wait until a message of this size may be sent, and reserve its memory.
pub async fn message_turn(seat: Arc<Seat>, bytes: usize, limit: usize) -> Portion {
    let gauge = seat.usage.requests.of_size(bytes);
    let in_turn = async {
        patiently(|| gauge.has_room(0, limit)).await;
        let _first = seat.all.gate.messages.lock().await;
        patiently(|| gauge.heavy() < limit).await;
    };
    tokio::select! {
        biased;
        () = once(|| gauge.own() + bytes <= LIGHT_BYTES) => {}
        () = in_turn => {}
    }
    Portion::new(gauge, bytes)
}

/// Wait until what a client has sent without asking may be read from its socket.
pub async fn socket_turn(seat: Arc<Seat>, limit: usize) {
    seat.note_wait(SENT_AT_ONCE);
    let _paused = Portion::new(&seat.all.gate.paused, seat.usage.arriving.own());
    let _first = seat.all.gate.sockets.lock().await;
    patiently(|| !is_flooded(&seat.all, limit)).await;
    tokio::time::sleep(LOOK_INTERVAL).await; // meanwhile the connection before this one is read and counted
}

/// Wait until bytes whose reservation has lapsed may be read from a socket, and reserve them again while they arrive.
/// They queue with the messages, because slow uploads can hold up the line of the sockets.
pub async fn late_turn(seat: Arc<Seat>, bytes: usize, limit: usize) {
    seat.note_wait(SENT_AT_ONCE);
    let _paused = Portion::new(&seat.all.gate.paused, seat.usage.arriving.own());
    let reserved = message_turn(seat, bytes, limit).await;
    tokio::spawn(async move {
        tokio::time::sleep(SILENCE).await;
        drop(reserved);
    });
}

async fn patiently(holds: impl Fn() -> bool) {
    let end = Instant::now() + PATIENCE;
    while timeout(LOOK_INTERVAL, once(&holds)).await.is_err() && Instant::now() < end {}
}

/// Looks whenever the connection's task runs, as it does after each of its answers.
fn once(holds: impl Fn() -> bool) -> impl Future<Output = ()> {
    poll_fn(move |_| if holds() { Poll::Ready(()) } else { Poll::Pending })
}
