//! Decides when a client may send more, so that requests stay within `Limits::request_bytes`. A request that waits
//! lies in its client's memory, not in ours. docs/limits.md has the design.
//!
//! The connections of all lanes queue here, first come, first served. The head of a queue waits no longer than
//! `WAIT_MAX`, so one request goes on even if others are never answered.

use std::future::{Future, poll_fn};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use super::seats::{Seat, Seats};
use super::usage::{Gauge, LIGHT_BYTES, Portion, Totals};

/// The receive window of an HTTP/2 connection: what a client may have sent before it learns that it must wait.
pub const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
/// An admitted message no longer counts against other connections after this long.
pub const RESERVED_FOR: Duration = Duration::from_millis(500);
/// A reservation also lapses after this long without a byte.
pub const SILENCE: Duration = Duration::from_millis(50);
pub const NO_MEMORY: &str = "memory for requests";
const SENT_AT_ONCE: &str = "memory for requests that were sent at once";
pub const WAIT_MAX: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A request in progress is held this many times, and one that is still arriving only once.
const COPIES: usize = 4;

/// The two queues of one server. tokio's mutex is first come, first served.
#[derive(Default)]
pub struct Gate {
    /// The connections that wait to send a message.
    messages: Mutex<()>,
    /// The connections whose sockets are not read during a flood.
    sockets: Mutex<()>,
    /// The unfinished requests of the connections whose sockets are not read. No waiting frees these.
    paused: Arc<Gauge>,
}

/// The memory of the requests that can be made to wait, in the units of the limit.
fn held(totals: &Totals) -> usize {
    totals.requests.heavy() + totals.arriving.all() / COPIES
}

/// Whether requests would exceed `limit` once this connection's have arrived, so that it must ask for admission.
pub fn is_memory_short(seat: &Seat, limit: usize) -> bool {
    limit > 0 && held(&seat.all.totals) + seat.usage.arriving.own() > limit
}

/// Whether requests that were sent without admission have taken the memory beyond twice the `limit`. One connection's
/// window is allowed on top, so one connection alone never causes a flood.
pub fn is_flooded(all: &Seats, limit: usize) -> bool {
    let held_bytes = held(&all.totals);
    let paused_bytes = all.gate.paused.all() / COPIES;
    held_bytes > paused_bytes + 2 * limit + CONNECTION_WINDOW_BYTES as usize
}

/// Whether this connection holds enough to be paused during a flood.
pub fn contributes_to_flood(seat: &Seat) -> bool {
    seat.usage.requests.own() + seat.usage.arriving.own() / COPIES > LIGHT_BYTES
}

/// Whether partly received requests alone exceed `limit`.
pub fn partial_requests_exceed(totals: &Totals, limit: usize) -> bool {
    limit > 0 && totals.arriving.all() / COPIES > limit
}

/// The size to reserve for a plain HTTP body, which need not announce its length.
pub fn expected_bytes(length: Option<u64>, most: usize) -> usize {
    match length {
        Some(length) => length.min(most as u64) as usize,
        None => most / 4,
    }
}

/// Wait until a message of this size may be sent, and reserve its memory.
pub async fn admit_message(seat: Arc<Seat>, bytes: usize, limit: usize) -> Portion {
    let gauge = seat.usage.requests.of_size(bytes);
    let stays_light = wait_until(|| gauge.own() + bytes <= LIGHT_BYTES);
    let passes_queue = async {
        poll_with_deadline(|| gauge.has_room(0, limit)).await;
        let _head_of_queue = seat.all.gate.messages.lock().await;
        poll_with_deadline(|| gauge.heavy() < limit).await;
    };
    tokio::select! {
        biased;
        () = stays_light => {}
        () = passes_queue => {}
    }
    Portion::new(gauge, bytes)
}

/// Wait until what a client has sent without asking may be read from its socket.
pub async fn admit_socket_read(seat: Arc<Seat>, limit: usize) {
    seat.note_wait(SENT_AT_ONCE);
    let _paused = Portion::new(&seat.all.gate.paused, seat.usage.arriving.own());
    let _head_of_queue = seat.all.gate.sockets.lock().await;
    poll_with_deadline(|| !is_flooded(&seat.all, limit)).await;
    tokio::time::sleep(POLL_INTERVAL).await; // meanwhile the connection before this one is read and counted
}

/// Wait until bytes whose reservation has lapsed may be read from a socket, and reserve them again while they arrive.
/// They queue with the messages, because slow uploads can hold up the queue of the sockets.
pub async fn readmit_message(seat: Arc<Seat>, bytes: usize, limit: usize) {
    seat.note_wait(SENT_AT_ONCE);
    let _paused = Portion::new(&seat.all.gate.paused, seat.usage.arriving.own());
    let reserved = admit_message(seat, bytes, limit).await;
    tokio::spawn(async move {
        tokio::time::sleep(SILENCE).await;
        drop(reserved);
    });
}

/// Wait until `condition` holds, but no longer than `WAIT_MAX`. It is checked at least every `POLL_INTERVAL`.
async fn poll_with_deadline(condition: impl Fn() -> bool) {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        let is_met = timeout(POLL_INTERVAL, wait_until(&condition)).await.is_ok();
        if is_met || Instant::now() >= deadline {
            return;
        }
    }
}

/// Wait until `condition` holds. This registers no waker: the condition is checked whenever the connection's task
/// runs, as it does after each of its answers.
fn wait_until(condition: impl Fn() -> bool) -> impl Future<Output = ()> {
    poll_fn(move |_| if condition() { Poll::Ready(()) } else { Poll::Pending })
}
