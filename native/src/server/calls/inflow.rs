//! Reads streamed bodies, which reach Python as MESSAGE events.
//!
//! Rules that hold here:
//! * Chunks that arrive together become one event, because events cost Python more than bytes do.
//! * Reading pauses while the event queue is full. A request body also pauses while Python has `AHEAD_BYTES_MAX` of it
//!   unconsumed, so a slow disk slows the sender down.

use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Bytes, BytesMut};
use http_body::Body as _;
use hyper::body::Incoming;

use crate::server::accounting::seats::Charge;

/// How far a request body is read ahead of Python.
const AHEAD_BYTES_MAX: usize = 1 << 20;
/// The approximate maximum size of one event.
const EVENT_BYTES: usize = 256 << 10;

/// An incoming body.
pub trait Source {
    type Error;
    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Self::Error>>>;
}

impl Source for Incoming {
    type Error = hyper::Error;

    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, hyper::Error>>> {
        loop {
            match ready!(Pin::new(&mut *self).poll_frame(cx)) {
                // Trailers are ignored.
                Some(Ok(frame)) if !frame.is_data() => {}
                Some(frame) => return Poll::Ready(Some(frame.map(|frame| frame.into_data().unwrap_or_default()))),
                None => return Poll::Ready(None),
            }
        }
    }
}

/// Joins chunks that arrive in quick succession.
pub struct Inflow<S: Source> {
    source: S,
    gathered: BytesMut,
    /// How the body has ended, once it has.
    end: Option<Result<(), S::Error>>,
    /// We have yielded to the connection's task once since the last chunk.
    looked_again: bool,
}

impl<S: Source> Inflow<S> {
    pub fn new(source: S) -> Self {
        Self { source, gathered: BytesMut::new(), end: None, looked_again: false }
    }

    /// The next bytes, or None at the end of the body.
    pub async fn next(&mut self) -> Result<Option<Bytes>, S::Error> {
        poll_fn(|cx| self.poll_gather(cx)).await;
        if !self.gathered.is_empty() {
            self.looked_again = false;
            return Ok(Some(self.gathered.split().freeze()));
        }
        self.end.take().expect("a body is asked no more after its end").map(|()| None)
    }

    fn poll_gather(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.end.is_none() && self.gathered.len() < EVENT_BYTES {
            match self.source.poll_data(cx) {
                Poll::Ready(Some(Ok(data))) => {
                    self.gathered.extend_from_slice(&data);
                    self.looked_again = false;
                }
                Poll::Ready(Some(Err(error))) => self.end = Some(Err(error)),
                Poll::Ready(None) => self.end = Some(Ok(())),
                Poll::Pending if self.gathered.is_empty() => return Poll::Pending,
                Poll::Pending if self.looked_again => break,
                Poll::Pending => {
                    self.looked_again = true;
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
            }
        }
        Poll::Ready(())
    }
}

/// Counts the bytes of a request body that are queued for Python and not yet consumed.
pub struct Ahead {
    bytes: Cell<usize>,
    /// The consumed bytes that Python still holds.
    kept: Cell<usize>,
    charge: RefCell<Charge>,
    waker: RefCell<Option<Waker>>,
    /// The body has ended or failed.
    over: Cell<bool>,
}

impl Ahead {
    pub fn new(charge: Charge) -> Self {
        let (bytes, kept, waker, over) = Default::default();
        Self { bytes, kept, charge: RefCell::new(charge), waker, over }
    }

    fn set(&self, bytes: usize) {
        self.bytes.set(bytes);
        self.charge.borrow_mut().set(bytes + self.kept.get());
    }

    pub fn is_over(&self) -> bool {
        self.over.get()
    }

    pub fn end(&self) {
        self.over.set(true);
    }

    pub fn add(&self, bytes: usize) {
        self.set(self.bytes.get() + bytes);
    }

    pub fn consumed(&self, bytes: usize, kept: usize) {
        self.kept.set(kept);
        self.set(self.bytes.get().saturating_sub(bytes));
        if let Some(waker) = self.waker.borrow_mut().take() {
            waker.wake();
        }
    }

    pub fn poll_room(&self, cx: &mut Context<'_>) -> Poll<()> {
        if self.bytes.get() < AHEAD_BYTES_MAX {
            return Poll::Ready(());
        }
        *self.waker.borrow_mut() = Some(cx.waker().clone());
        Poll::Pending
    }
}
