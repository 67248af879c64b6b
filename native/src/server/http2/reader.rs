//! The state that a stream keeps between the DATA frames of its request. `requests` advances it.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::request::Parts;

use crate::grpc::Messages;
use crate::server::handover::meta::Slot;

/// The state of reading one request body.
pub enum Reader {
    /// A unary call. Python learns of it only when its message is complete.
    Unary {
        opening: Opening,
        messages: Messages,
    },
    /// A unary call whose message is complete, and waits for its turn (see `admission`).
    Arrived {
        opening: Opening,
        message: Bytes,
    },
    /// The same for a compressed message, which waits as it was sent. Its turn depends on `inflated_bytes`.
    Compressed {
        opening: Opening,
        packed: Bytes,
        inflated_bytes: usize,
    },
    /// The client's half of an open stream.
    Stream {
        call: u64,
        method: u32,
        messages: Messages,
    },
    Plain(Box<Plain>),
    /// A body that is streamed to Python (see `inflow`).
    Parts(SharedBody),
}

impl Reader {
    /// Whether the reader itself returns bytes to the receive window.
    pub fn returns(&self) -> bool {
        matches!(self, Self::Parts(_))
    }

    /// The whole size of the request that is arriving, unless it is a stream.
    pub fn awaited_bytes(&self) -> Option<usize> {
        match self {
            Self::Unary { messages, .. } => messages.awaited_bytes(),
            Self::Plain(plain) => (plain.length > 0).then_some(plain.expected_bytes),
            _ => None,
        }
    }

    /// The size that a waiting compressed message will have.
    pub fn inflated_bytes(&self) -> Option<usize> {
        match self {
            Self::Compressed { inflated_bytes, .. } => Some(*inflated_bytes),
            _ => None,
        }
    }

    /// The size of the incomplete request or message that the reader holds. A `Slot` has a charge of its own.
    pub fn held_bytes(&self) -> usize {
        match self {
            Self::Unary { messages, .. } | Self::Stream { messages, .. } => messages.held_bytes(),
            Self::Arrived { message, .. } | Self::Compressed { packed: message, .. } => message.len(),
            Self::Plain(plain) => plain.head_bytes + plain.whole.len(),
            Self::Parts(body) => body.borrow().data.len(),
        }
    }
}

/// The parsed headers of a gRPC call.
pub struct Opening {
    pub method: u32,
    pub slot: Arc<Slot>,
    pub timeout: Option<Duration>,
}

/// A plain request whose body has not yet come.
pub struct Plain {
    pub parts: Parts,
    pub authority: String,
    /// The memory that both take.
    pub head_bytes: usize,
    pub whole: BytesMut,
    /// The bytes of the body so far. `whole` is empty if they are too many.
    pub length: usize,
    pub expected_bytes: usize,
}

/// Received bytes of a streamed body that `inflow` has not taken yet.
#[derive(Default)]
pub struct BodyBuffer {
    pub data: BytesMut,
    pub ended: bool,
    pub waker: Option<Waker>,
}

pub type SharedBody = Rc<RefCell<BodyBuffer>>;

impl BodyBuffer {
    pub fn add(&mut self, data: &[u8], ended: bool) {
        self.data.extend_from_slice(data);
        self.ended |= ended;
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
