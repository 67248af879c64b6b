//! Keeps a panic on the wire's thread from ending more than the work that caused it, and reports it to Python.

use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::Poll;

use bytes::Bytes;

use super::queues::{Event, PANICKED, Payload, Queues};

/// Run `work`. Returns None if it has panicked; the caller must then end what it worked on.
pub fn contain<T>(queues: &Queues, work: impl FnOnce() -> T) -> Option<T> {
    let report = |panic: Box<dyn std::any::Any + Send>| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
        let text = Bytes::copy_from_slice(text.unwrap_or_default().as_bytes());
        queues.push(Event::more(PANICKED, 0, Payload::Bytes(text)));
    };
    catch_unwind(AssertUnwindSafe(work)).map_err(report).ok()
}

/// Like `contain`, for a future.
pub async fn contain_future<F: Future>(queues: &Queues, mut work: Pin<&mut F>) -> Option<F::Output> {
    poll_fn(|cx| contain(queues, || work.as_mut().poll(cx)).map_or(Poll::Ready(None), |polled| polled.map(Some))).await
}
