//! Frees memory that clients hold without moving: responses that they do not read, and requests that they do not finish.
//!
//! Nothing is ended while there is memory. Otherwise each lane ends what has stood still for longest, and for at least
//! `Limits::stalled_timeout`, until there is memory again.

use std::rc::Rc;
use std::sync::atomic::Ordering;

use tokio::time::{Instant, sleep};

use super::Wire;
use super::connection::Connection;
use crate::grpc::{self, Status};
use crate::server::accounting::gate;
use crate::server::accounting::usage::FREE_BYTES;
use crate::server::http2::frames::Reason;

const LOOKS_PER_TIMEOUT: u32 = 10;
/// On a port without `Limits::response_bytes`, each connection may leave so much unread.
const UNREAD_BYTES_MAX: usize = 16 << 20;
const NOT_READ: &str = "etcdserver: the stream was ended because its client stopped reading";

/// A response that is not read. Without a stream, the client reads nothing on the whole connection.
struct Unread {
    since: Instant,
    bytes: usize,
    connection: Rc<Connection>,
    stream: Option<u32>,
}

impl Wire {
    pub async fn end_stalled_calls(self: Rc<Self>) {
        let Some(patience) = self.limits.stalled_timeout else { return };
        loop {
            sleep(patience / LOOKS_PER_TIMEOUT).await;
            let (now, mut unread) = (Instant::now(), Vec::new());
            let is_clogged = gate::partial_requests_exceed(&self.seats.totals, self.limits.request_bytes);
            for (_, connection) in self.connections.borrow().iter() {
                self.find_unread(connection, now, &mut unread);
                if now >= unfinished_since(connection, now) + patience && is_clogged {
                    self.end_uploads(connection);
                }
            }
            unread.retain(|each| now >= each.since + patience && each.bytes > FREE_BYTES);
            unread.sort_by_key(|each| each.since);
            let (limit, mut held) = (self.limits.response_bytes, self.seats.totals.responses.all());
            if unread.iter().map(|each| each.bytes).sum::<usize>() < limit / 8 {
                continue; // ending them would not help
            }
            // Stopping at the limit would let only one waiting call begin after each look.
            let goal = if held > limit { self.limits.read_ahead_bytes } else { limit };
            for each in unread {
                if held > goal && (limit > 0 || each.connection.seat.usage.responses.own() > UNREAD_BYTES_MAX) {
                    held = held.saturating_sub(each.bytes);
                    self.end_unread(&each);
                }
            }
        }
    }

    /// List a connection's unsent responses, and tell their backlogs for how long they have stood still.
    fn find_unread(&self, connection: &Rc<Connection>, now: Instant, found: &mut Vec<Unread>) {
        let usage = &connection.seat.usage;
        let mut add =
            |since, bytes, stream| found.push(Unread { since, bytes, connection: connection.clone(), stream });
        let Some(mut session) = connection.http2() else {
            let bytes = usage.responses.own();
            let since = connection.sending.since((bytes > 0).then(|| usage.sent_bytes.load(Ordering::Relaxed)), now);
            if let Some(backlog) = connection.call_of(0).and_then(|call| self.find(call)?.backlog.clone()) {
                backlog.note_stalled(now - since);
            }
            return add(since, bytes, None);
        };
        let is_blocked = !session.has_room() && !session.admission.is_paused();
        let blocked_since = connection.sending.since(is_blocked.then_some(session.data_bytes), now);
        if is_blocked {
            add(blocked_since, session.unsent_bytes + session.core.unwritten_bytes(), None);
        }
        if session.unsent_bytes == 0 || session.admission.is_paused() {
            return;
        }
        for (id, stream) in &mut session.streams {
            let Some(flow) = stream.flow.as_mut().filter(|flow| flow.unsent_bytes > 0) else { continue };
            // On a slow link, a stream waits for its turn, or for its last bytes to reach the client.
            if is_blocked && blocked_since == now {
                flow.stalled_since = None;
            }
            let since = if flow.is_queued { blocked_since } else { *flow.stalled_since.get_or_insert(now) };
            if let Some(backlog) = &flow.backlog {
                backlog.note_stalled(now - since);
            }
            if !is_blocked {
                add(since, flow.unsent_bytes, Some(*id));
            }
        }
    }

    fn end_unread(&self, Unread { connection, stream, .. }: &Unread) {
        self.refusals.note("answers that nobody takes", &connection.peer.address);
        let Some(stream) = *stream else { return connection.hang_up() };
        if let Some(call) = connection.call_of(stream) {
            self.cancel(call);
        }
        connection.answer(|session| session.break_off(stream, &Status::new(grpc::UNAVAILABLE, NOT_READ)));
    }

    /// A request that has not become a call had no effect, so its client may repeat it.
    fn end_uploads(&self, connection: &Connection) {
        self.refusals.note("requests that nobody finishes", &connection.peer.address);
        let Some(streams) = connection.http2().map(|session| session.unfinished()) else { return connection.hang_up() };
        for stream in streams {
            let call = connection.call_of(stream).inspect(|call| self.cancel(*call));
            let reason = if call.is_some() { Reason::Cancel } else { Reason::RefusedStream };
            connection.answer(|session| session.reset(stream, reason));
        }
    }
}

/// Since when a client could have sent the rest of a request, and has not.
fn unfinished_since(connection: &Connection, now: Instant) -> Instant {
    let usage = &connection.seat.usage;
    let progress = match connection.http2() {
        Some(session) if session.admission.holds_back() || session.admission.is_paused() => None,
        Some(session) => Some(session.body_bytes),
        None => Some(usage.received_bytes.load(Ordering::Relaxed)),
    };
    connection.receiving.since(progress.filter(|_| usage.arriving.own() > 0), now)
}
