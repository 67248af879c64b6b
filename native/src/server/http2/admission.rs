//! Makes the messages of a heavy connection wait for the `gate`, by the windows of their streams.
//!
//! Rules that hold here:
//! * Windows are wide until memory is short. Then SETTINGS narrows those of a heavy connection, and a unary request
//!   that does not fit waits for a WINDOW_UPDATE. The connection's own window never closes.
//! * Small and large messages wait in separate queues, each in the order of arrival.
//! * A slow link finishes the messages that were admitted before it gets more. One that has stopped holds up no other.
//! * A late message loses its reservation, but keeps its window. If it comes after all, it counts as sent without asking.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::Instant;

use super::session::Session;
use crate::server::accounting::gate::{self, PATIENCE, RESERVED_FOR, SILENCE};
use crate::server::accounting::seats::Seat;
use crate::server::accounting::usage::{Portion, FREE_BYTES, LIGHT_BYTES, SMALL_BYTES};

type Turn<T> = Option<Pin<Box<dyn Future<Output = T>>>>;

/// Messages by stream: the sizes of those that wait, and the reservations of those that are on their way.
#[derive(Default)]
struct Queue {
    waiting: BTreeMap<u32, usize>,
    admitted: BTreeMap<u32, (Option<Portion>, Instant)>,
    turn: Turn<Portion>,
    /// When a message was last admitted, or has grown since.
    fed: Option<Instant>,
}

impl Queue {
    /// End the reservations of messages that are late. Returns whether there were any.
    fn lapse(&mut self, now: Instant) -> bool {
        let silence = self.fed.map_or(Duration::ZERO, |fed| now - fed);
        let age = if silence < SILENCE { RESERVED_FOR } else { SILENCE };
        let late = self.admitted.values_mut().take_while(|(_, since)| now >= *since + age);
        let lapsed = late.filter_map(|(reserved, _)| reserved.take()).count();
        if silence >= PATIENCE {
            self.admitted.clear();
        }
        lapsed > 0
    }

    /// Whether a late message is still expected.
    fn is_late(&self) -> bool {
        self.admitted.values().next().is_some_and(|(reserved, _)| reserved.is_none())
    }

    fn admit(&mut self, cx: &mut Context<'_>, seat: &Arc<Seat>, limit: usize) -> Option<u32> {
        let turn = self.turn.take();
        let first = self.waiting.first_entry()?;
        let mut turn = turn.unwrap_or_else(|| Box::pin(gate::message_turn(seat.clone(), *first.get(), limit)));
        let Poll::Ready(mut reserved) = turn.as_mut().poll(cx) else {
            self.turn = Some(turn);
            return None;
        };
        let (stream, bytes) = first.remove_entry();
        reserved.set(bytes);
        self.admitted.insert(stream, (Some(reserved), Instant::now()));
        Some(stream)
    }
}

#[derive(Default)]
pub struct Admission {
    queues: [Queue; 2],
    socket_turn: Turn<()>,
    /// The client may not have seen the narrow window yet, and has had no `socket_turn` for what it sends until then.
    pub is_unasked: bool,
    /// `Session::body_bytes` when a reservation last lapsed, unless the client has had a `socket_turn` since.
    lapsed_at: Option<u64>,
    /// While the windows are narrow: when to look again.
    pub deadline: Option<Instant>,
}

impl Admission {
    pub fn is_narrow(&self) -> bool {
        self.deadline.is_some()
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

    /// A message of this size is incomplete. Returns false, and queues it, unless it is admitted.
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
            queue.admitted.remove(&stream);
        }
    }
}

impl Session {
    /// Narrow the windows if that is due. Returns false while the socket must not be read.
    pub fn may_read(&mut self, cx: &mut Context<'_>, limit: usize) -> bool {
        self.account();
        let is_heavy = self.seat.usage.request_bytes() > LIGHT_BYTES;
        if is_heavy && !self.admission.is_narrow() && gate::is_short(&self.seat, limit) {
            (self.admission.deadline, self.admission.is_unasked) = (Some(Instant::now()), true);
            self.announce_window(FREE_BYTES as u32);
        }
        let admission = &mut self.admission;
        admission.lapsed_at.take_if(|_| self.seat.usage.arriving.own() == 0);
        let sends_late = admission.lapsed_at.is_some_and(|bytes| self.body_bytes > bytes);
        if !(admission.is_unasked || sends_late) || !gate::floods(&self.seat) {
            admission.socket_turn = None;
        } else if !admission.is_paused() && gate::is_flooded(&self.seat.all, limit) {
            admission.socket_turn = Some(Box::pin(gate::socket_turn(self.seat.clone(), limit)));
        }
        if admission.socket_turn.take_if(|turn| turn.as_mut().poll(cx).is_ready()).is_some() {
            (admission.is_unasked, admission.lapsed_at) = (false, None);
        }
        !admission.is_paused()
    }

    /// Open the windows of the messages whose turn has come, and all windows once memory is plentiful again.
    pub fn admit(&mut self, cx: &mut Context<'_>, limit: usize) {
        let Some(deadline) = self.admission.deadline else { return };
        let now = Instant::now();
        for size in 0..self.admission.queues.len() {
            if self.admission.queues[size].lapse(now) && !self.admission.is_paused() {
                self.admission.lapsed_at = Some(self.body_bytes);
            }
            while let Some(stream) = self.next_admitted(cx, size, limit) {
                self.open_window(stream);
            }
        }
        let waiting = self.admission.waiting();
        self.seat.usage.waiting.store(waiting, Ordering::Relaxed);
        if now < deadline {
            return;
        }
        self.admission.deadline = Some(now + SILENCE);
        let is_calm = self.seat.all.totals.requests.heavy() < limit / 4 && !gate::is_short(&self.seat, limit);
        if is_calm && waiting == 0 && !self.admission.is_paused() {
            self.admission = Admission { lapsed_at: self.admission.lapsed_at, ..Admission::default() };
            self.announce_window(self.wide_window);
        }
    }

    /// A silent client gets one message at a time, because it may send them all at once when it wakes.
    fn next_admitted(&mut self, cx: &mut Context<'_>, size: usize, limit: usize) -> Option<u32> {
        let (is_paused, is_silent) = (self.admission.is_paused(), self.admission.lapsed_at == Some(self.body_bytes));
        let queue = &mut self.admission.queues[size];
        if is_paused || queue.is_late() || is_silent && !queue.admitted.is_empty() {
            queue.turn = None;
            return None;
        }
        queue.admit(cx, &self.seat, limit)
    }
}
