//! Holds the unsent part of a response while flow control or a full socket delays it.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use tokio::time::Instant;

use crate::grpc::Status;
use crate::server::accounting::seats::Charge;
use crate::server::handover::backlog::Backlog;
use crate::server::handover::body::Body;

/// How an answer ends once all of it is sent.
pub enum End {
    Status(Status),
    Data,
    Reset,
}

/// The unsent part of one stream's response.
#[derive(Default)]
pub struct Flow {
    pub chunk: Bytes,
    pub queue: VecDeque<Body>,
    pub end: Option<End>,
    pub unsent_bytes: usize,
    /// The stream is in `Session::waiting`.
    pub is_queued: bool,
    /// When the last resort first saw it wait for its window.
    pub stalled_since: Option<Instant>,
    /// It is plain HTTP, and can end with no status.
    pub is_plain: bool,
    /// The call that gets the WRITABLE event.
    pub call: u64,
    pub backlog: Option<Arc<Backlog>>,
    pub charge: Option<Charge>,
}

impl Flow {
    pub fn next_chunk(&mut self) -> bool {
        while self.chunk.is_empty() {
            self.chunk = Bytes::new(); // an empty slice would keep its body in memory
            let Some(body) = self.queue.front_mut() else { return false };
            match body.next_chunk() {
                Some(chunk) => self.chunk = chunk,
                None => drop(self.queue.pop_front()),
            }
        }
        true
    }
}
