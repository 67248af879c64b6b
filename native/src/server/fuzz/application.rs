//! Takes Python's place above a fuzzed connection, and gives any command that `Server` would pass on.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, StatusCode};

use super::client::settle;
use crate::fuzz::Input;
use crate::grpc::MESSAGE_HEADER_BYTES;
use crate::server::calls::Wire;
use crate::server::handover::backlog::Backlog;
use crate::server::handover::body::Body;
use crate::server::handover::commands::Command;
use crate::server::handover::queues::{HTTP, OPEN, PANICKED, UNARY};

// The kinds of answers. The first four end their call.
pub const REPLY: u8 = 0;
pub const FINISH: u8 = 1;
pub const HANG_UP: u8 = 2;
pub const HTTP_REPLY: u8 = 3;
pub const HTTP_OPEN: u8 = 4;
pub const SEND: u8 = 5;
pub const CONSUME: u8 = 6;

/// All bodies are parts of this, so they take no memory until the wire copies them.
static ZEROS: [u8; 2 << 20] = [0; 2 << 20];

pub struct Application<'a> {
    wire: &'a Wire,
    calls: Vec<(u64, Option<Arc<Backlog>>)>,
}

impl<'a> Application<'a> {
    pub fn new(wire: &'a Wire) -> Self {
        Self { wire, calls: Vec::new() }
    }

    pub fn has_no_calls(&self) -> bool {
        self.calls.is_empty()
    }

    /// Take up to `most` events.
    pub async fn hear(&mut self, most: usize) {
        for event in self.wire.queues.drain(most) {
            match event.kind {
                PANICKED => panic!("the wire has contained a panic"),
                UNARY | OPEN | HTTP => self.calls.push((event.call, event.backlog)),
                _ if event.ends => self.calls.retain(|(call, _)| *call != event.call),
                _ => {}
            }
        }
        settle().await;
    }

    /// Give the command that the next four bytes describe.
    pub async fn answer(&mut self, script: &mut Input<'_>) {
        let (which, kind, number) = (usize::from(script.byte()), script.byte() % (CONSUME + 1), script.number());
        let Some(at) = which.checked_rem(self.calls.len()) else { return };
        let (call, backlog) = if kind <= HTTP_REPLY { self.calls.remove(at) } else { self.calls[at].clone() };
        // Squaring reaches a megabyte, and leaves many small sizes.
        let bytes = MESSAGE_HEADER_BYTES + number * number / 4096;
        let body = Body::Joined(Bytes::from_static(&ZEROS[..bytes]));
        if matches!(kind, HTTP_OPEN | SEND) {
            let Some(backlog) = backlog.filter(|backlog| !backlog.is_dead()) else { return };
            let limit = self.wire.limits.stream_backlog_bytes;
            if backlog.add(bytes) > limit {
                backlog.set_full(limit);
            }
        }
        self.wire.queues.command(match kind {
            REPLY => Command::Reply { call, body },
            FINISH => Command::Finish { call, code: number as u32 % 17, message: "%".repeat(number >> 3) },
            HANG_UP => Command::HangUp { call },
            SEND => Command::Send { call, body },
            CONSUME => Command::Consumed { call, bytes, kept: number % 256 },
            _ => Command::HttpReply {
                call,
                status: StatusCode::OK,
                headers: HeaderMap::new(),
                body,
                end: kind == HTTP_REPLY,
            },
        });
        settle().await;
    }
}
