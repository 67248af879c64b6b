//! Makes the messages of a heavy connection wait for the `gate`, by the windows of their streams.
//!
//! Rules that hold here:
//! * Windows are wide until memory is short. Then SETTINGS narrows those of a heavy connection, and a unary request
//!   that does not fit waits for a WINDOW_UPDATE. The connection's own window never closes.
//! * Small and large messages wait in separate queues, each in the order of arrival.
//! * A slow link finishes the messages that were admitted before it gets more. One that has stopped holds up no other.
//! * A late message loses its reservation, but keeps its window. So a client that stands still gets no more windows,
//!   and in a flood its socket waits for a second turn.
//! * A proxy may pass a client's frames strictly in order, as HAProxy does. Then one narrow window stops all streams. If
//!   admitted messages keep stalling while PINGs are answered, the windows stay wide, and each message waits for its turn
//!   here, after it has arrived.
//! * A compressed message shows its size only when it has arrived. It then waits here, compressed, for a second turn.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::Instant;

use super::frames::PING;
use super::reader::Reader;
use super::session::Session;
use crate::server::accounting::gate::{self, RESERVED_FOR, SILENCE};
use crate::server::accounting::seats::Seat;
use crate::server::accounting::usage::{FREE_BYTES, LIGHT_BYTES, Portion, SMALL_BYTES};

/// After so long without a byte of the admitted messages, a PING asks whether their client has stopped too.
const STALL: Duration = Duration::from_millis(100);
/// The payloads of that PING, for each queue.
const PINGS: [[u8; 8]; 2] = [*b"small???", *b"large???"];
/// So many stalls in a row show that streams are passed in order. A client that wakes from a pause causes only one.
const STALLS_IN_ORDER: u32 = 3;

type Turn<T> = Option<Pin<Box<dyn Future<Output = T>>>>;

/// Messages by stream: the sizes of those that wait, and the reservations of those that are on their way.
#[derive(Default)]
struct Queue {
    waiting: BTreeMap<u32, usize>,
    admitted: BTreeMap<u32, (Portion, Instant)>,
    turn: Turn<Portion>,
    /// When a message was last admitted, or has grown since.
    fed: Option<Instant>,
    /// The value of `fed` when the unanswered PING was sent.
    pinged: Option<Instant>,
    /// The admitted messages that have ended since the last stall.
    ended: usize,
}

impl Queue {
    /// End the reservations of messages that are late. If any of them may still come, returns the bytes just released.
    fn lapse(&mut self, now: Instant) -> Option<usize> {
        let fed = self.fed?;
        let age = if now < fed + SILENCE { RESERVED_FOR } else { SILENCE };
        let late = self.admitted.values_mut().take_while(|(_, since)| now >= *since + age);
        late.map(|(reserved, _)| reserved.release()).reduce(|sum, bytes| sum + bytes)
    }

    fn needs_ping(&self, now: Instant) -> bool {
        self.pinged.is_none() && self.fed.is_some_and(|fed| now >= fed + STALL)
    }

    fn admit(&mut self, cx: &mut Context<'_>, seat: &Arc<Seat>, limit: usize) -> Option<u32> {
        let turn = self.turn.take();
        let first = self.waiting.first_entry()?;
        let mut turn = turn.unwrap_or_else(|| Box::pin(gate::admit_message(seat.clone(), *first.get(), limit)));
        let Poll::Ready(mut reserved) = turn.as_mut().poll(cx) else {
            self.turn = Some(turn);
            return None;
        };
        let (stream, bytes) = first.remove_entry();
        reserved.set(bytes);
        self.admitted.insert(stream, (reserved, Instant::now()));
        Some(stream)
    }
}

/// Reservations that have lapsed since the socket's last turn.
#[derive(Clone, Copy)]
struct Lapsed {
    bytes: usize,
    /// The session's count at that time. It grows when the client goes on.
    body_bytes: u64,
}

#[derive(Default)]
pub struct Admission {
    queues: [Queue; 2],
    socket_turn: Turn<()>,
    /// The client may not have seen the narrow window yet, and has had no `socket_turn` for what it sends until then.
    pub is_unasked: bool,
    lapsed: Option<Lapsed>,
    /// While messages must wait for their turn: when to look again.
    pub deadline: Option<Instant>,
    /// How often in a row more of the admitted messages have stalled than ended.
    stalls: u32,
    /// Messages wait after they have arrived, not before.
    is_in_order: bool,
}

impl Admission {
    pub fn is_narrow(&self) -> bool {
        self.deadline.is_some() && !self.is_in_order
    }

    pub fn is_paused(&self) -> bool {
        self.socket_turn.is_some()
    }

    /// Whether it is we who keep the client from sending.
    pub fn holds_back(&self) -> bool {
        self.waiting() > 0 && self.queues.iter().all(|queue| queue.admitted.is_empty())
    }

    fn waiting(&self) -> usize {
        self.queues.iter().map(|queue| queue.waiting.len()).sum()
    }

    /// Ask for the turn of a message of this size. Returns false, and queues it, unless it is admitted.
    pub fn lets_in(&mut self, stream: u32, bytes: usize, seat: &Seat) -> bool {
        let queue = &mut self.queues[usize::from(bytes > SMALL_BYTES)];
        let is_admitted = queue.admitted.contains_key(&stream);
        if is_admitted {
            queue.fed = Some(Instant::now());
        } else if queue.waiting.insert(stream, bytes).is_none() {
            seat.note_wait(gate::NO_MEMORY);
        }
        is_admitted
    }

    /// The stream's message has arrived, or never will.
    pub fn end(&mut self, stream: u32) {
        for queue in &mut self.queues {
            queue.waiting.remove(&stream);
            if queue.admitted.remove(&stream).is_some() {
                queue.ended += 1;
            }
        }
    }
}

impl Session {
    /// Narrow the windows if that is due. Returns false while the socket must not be read.
    pub fn may_read(&mut self, cx: &mut Context<'_>, limit: usize) -> bool {
        self.account();
        let is_heavy = self.seat.usage.request_bytes() > LIGHT_BYTES;
        if is_heavy && self.admission.deadline.is_none() && gate::is_memory_short(&self.seat, limit) {
            (self.admission.deadline, self.admission.is_unasked) = (Some(Instant::now()), true);
            self.announce_window(FREE_BYTES as u32);
        }
        let admission = &mut self.admission;
        admission.lapsed.take_if(|_| self.seat.usage.arriving.own() == 0);
        let late = admission.lapsed.filter(|lapsed| self.body_bytes > lapsed.body_bytes);
        if !(admission.is_unasked || late.is_some()) || !gate::contributes_to_flood(&self.seat) {
            admission.socket_turn = None;
        } else if !admission.is_paused() && gate::is_flooded(&self.seat.all, limit) {
            admission.socket_turn = Some(match late {
                Some(late) => Box::pin(gate::readmit_message(self.seat.clone(), late.bytes, limit)),
                None => Box::pin(gate::admit_socket_read(self.seat.clone(), limit)),
            });
        }
        if admission.socket_turn.take_if(|turn| turn.as_mut().poll(cx).is_ready()).is_some() {
            (admission.is_unasked, admission.lapsed) = (false, None);
        }
        !admission.is_paused()
    }

    /// Whether a request that has arrived whole must still wait for its turn. If so, it is queued.
    pub fn must_wait(&mut self, stream: u32, bytes: usize) -> bool {
        self.admission.is_in_order && bytes > FREE_BYTES && !self.admission.lets_in(stream, bytes, &self.seat)
    }

    /// Like `must_wait`, for a compressed request that has this size when it is inflated.
    pub fn must_wait_compressed(&mut self, stream: u32, bytes: usize) -> bool {
        self.admission.deadline.is_some() && bytes > FREE_BYTES && !self.admission.lets_in(stream, bytes, &self.seat)
    }

    fn inflated_bytes(&self, stream: u32) -> Option<usize> {
        self.streams.get(&stream)?.reader.as_ref()?.inflated_bytes()
    }

    /// Open the windows of the messages whose turn has come, and all windows once memory is plentiful again.
    /// Returns the streams whose turn has come after `must_wait`.
    pub fn admit(&mut self, cx: &mut Context<'_>, limit: usize) -> Vec<u32> {
        let mut arrived = Vec::new();
        let Some(deadline) = self.admission.deadline else { return arrived };
        let now = Instant::now();
        for size in 0..self.admission.queues.len() {
            if self.is_late(size, now) || self.admission.is_paused() {
                self.admission.queues[size].turn = None;
                continue;
            }
            while let Some(stream) = self.admission.queues[size].admit(cx, &self.seat, limit) {
                if self.admission.is_in_order || self.inflated_bytes(stream).is_some() {
                    arrived.push(stream);
                } else {
                    self.open_window(stream);
                }
            }
        }
        let waiting = self.admission.waiting();
        self.seat.usage.waiting.store(waiting, Ordering::Relaxed);
        if now < deadline {
            return arrived;
        }
        self.admission.deadline = Some(now + SILENCE);
        let is_calm = self.seat.all.totals.requests.heavy() < limit / 4 && !gate::is_memory_short(&self.seat, limit);
        if is_calm && waiting == 0 && !self.admission.is_paused() {
            // The next burst of a connection that was in order needs only one stall.
            let stalls = if self.admission.is_in_order { STALLS_IN_ORDER - 1 } else { 0 };
            self.admission = Admission { lapsed: self.admission.lapsed, stalls, ..Admission::default() };
            self.announce_window(self.wide_window);
        }
        arrived
    }

    /// Handle the answer to a PING. If admitted messages have not grown since it was sent, they have stalled, and others
    /// may be admitted.
    pub fn note_ping_answer(&mut self, payload: [u8; 8]) {
        let Some(size) = PINGS.iter().position(|ping| *ping == payload) else { return };
        let admission = &mut self.admission;
        let queue = &mut admission.queues[size];
        if queue.pinged.take() != queue.fed || queue.admitted.is_empty() {
            return;
        }
        let stalled = std::mem::take(&mut queue.admitted).len();
        let has_moved = std::mem::take(&mut queue.ended) > stalled;
        admission.stalls = if has_moved { 1 } else { admission.stalls + 1 };
        if admission.stalls >= STALLS_IN_ORDER {
            *admission = Admission { deadline: admission.deadline, is_in_order: true, ..Admission::default() };
            for (id, stream) in &self.streams {
                if let Some(bytes) = stream.reader.as_ref().and_then(Reader::inflated_bytes) {
                    admission.lets_in(*id, bytes, &self.seat);
                }
            }
            self.announce_window(self.wide_window);
        }
    }

    /// Whether a queue still expects late messages. A PING shows whether only they have stopped, or the whole client.
    fn is_late(&mut self, size: usize, now: Instant) -> bool {
        let others_wait = self.admission.waiting() > 0;
        let queue = &mut self.admission.queues[size];
        let Some(bytes) = queue.lapse(now) else { return false };
        if others_wait && queue.needs_ping(now) {
            queue.pinged = queue.fed;
            self.put(PING, 0, 0, &PINGS[size]);
        }
        if bytes > 0 && !self.admission.is_paused() {
            let earlier = self.admission.lapsed.filter(|lapsed| lapsed.body_bytes == self.body_bytes);
            let bytes = bytes + earlier.map_or(0, |lapsed| lapsed.bytes);
            self.admission.lapsed = Some(Lapsed { bytes, body_bytes: self.body_bytes });
        }
        true
    }
}
