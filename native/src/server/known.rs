//! The loop thread's own table of calls. It tells which calls are alive, backlogged or slow without asking the wire's
//! thread.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{Duration, Instant};

use pyo3::prelude::*;
use rustc_hash::FxHashMap;

use super::accounting::seats::Seat;
use super::accounting::usage::FREE_BYTES;
use super::handover::backlog::Backlog;
use super::handover::body::{Body, CountedParts};
use super::handover::ids::{LANES_MAX, dialled_id, is_dialled, lane_of, slot_of};
use super::handover::meta::Slot;

/// The loop thread's record of one call.
#[derive(Default)]
pub struct Known {
    /// 0 once the call is over.
    pub id: u64,
    pub backlog: Option<Arc<Backlog>>,
    /// Its messages are raw bytes, not gRPC's.
    pub plain: bool,
    /// For a unary call: its arrival time and its event.
    pub arrived: Option<Instant>,
    pub event: Option<Py<PyAny>>,
    /// For a served call: its metadata, which leads to its connection.
    pub meta: Option<Arc<Slot>>,
}

impl Known {
    pub fn seat(&self) -> Option<&Arc<Seat>> {
        self.meta.as_ref()?.description.seat()
    }

    /// Count a whole response as unsent on the call's connection.
    pub fn reply(&self, body: Body) -> Body {
        let bytes = body.len();
        match self.seat() {
            Some(seat) if bytes > FREE_BYTES => body.counted(seat.usage.responses.of_size(bytes), None),
            _ => body,
        }
    }

    /// The same for a part of a stream that has `unsent` bytes with it.
    pub fn part(&self, body: Body, unsent: i64, parts: &mut CountedParts) -> Body {
        match self.seat() {
            Some(seat) if unsent > FREE_BYTES as i64 => {
                body.counted(&seat.usage.responses.large, (!self.plain).then_some(parts))
            }
            _ => body,
        }
    }
}

/// The calls that Python has received and not yet finished.
#[derive(Default)]
pub struct KnownCalls {
    slots: [Vec<Known>; LANES_MAX],
    dialled: FxHashMap<u64, Known>,
    dials: u64,
    pub parts: RefCell<CountedParts>,
}

impl KnownCalls {
    /// The id of the next call we dial.
    pub fn next_dial(&mut self) -> u64 {
        self.dials += 1;
        dialled_id(self.dials)
    }

    pub fn enter(&mut self, known: Known) {
        if is_dialled(known.id) {
            self.dialled.insert(known.id, known);
            return;
        }
        let (slots, slot) = (&mut self.slots[lane_of(known.id)], slot_of(known.id));
        if slot >= slots.len() {
            slots.resize_with(slot + 1, Known::default);
        }
        slots[slot] = known;
    }

    pub fn find(&self, id: u64) -> Option<&Known> {
        if is_dialled(id) {
            return self.dialled.get(&id);
        }
        self.slots[lane_of(id)].get(slot_of(id)).filter(|known| known.id == id)
    }

    /// Remove a call. Returns None if it has already ended.
    pub fn leave(&mut self, id: u64) -> Option<Known> {
        if is_dialled(id) {
            return self.dialled.remove(&id);
        }
        self.slots[lane_of(id)].get_mut(slot_of(id)).filter(|known| known.id == id).map(std::mem::take)
    }
}

/// A slow unary call: its event, its index in the batch, and its duration in seconds.
pub type Slow = (Py<PyAny>, usize, f64);

/// Finds the slow ones among calls that end together.
pub struct SlowClock {
    limit: Option<Duration>,
    now: Instant,
    pub at: usize,
    pub slow: Vec<Slow>,
}

impl SlowClock {
    pub fn new(limit: Option<Duration>) -> Self {
        Self { limit, now: Instant::now(), at: 0, slow: Vec::new() }
    }

    pub fn look(&mut self, call: Known) {
        if let (Some(limit), Some(arrived), Some(event)) = (self.limit, call.arrived, call.event) {
            let took = self.now.saturating_duration_since(arrived);
            if took > limit {
                self.slow.push((event, self.at, took.as_secs_f64()));
            }
        }
    }
}
