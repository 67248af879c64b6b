//! Non-blocking gRPC calls for an event loop, which drains their responses when the wake descriptor is readable.
//!
//! They use the same channels as the blocking calls. Each stream may run at most `AHEAD` messages ahead of Python's
//! `read`, so an unread stream stalls its own sender and no other stream.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{self, Receiver, Sender};

use super::call::{self, Failure, Outgoing};
use super::process::{Local, runtime};
use super::{Abort, Channel, inherited, rpc_error};
use crate::grpc::Status;
use crate::wake::{Bell, Wake};

/// The most messages of one stream that are delivered without an acknowledgement by `read`.
const AHEAD: usize = 16;
/// The most unsent messages of one stream.
const UNSENT: usize = 1024;

enum News {
    /// A message. `last` marks the response of a unary call, which also ends it.
    Message {
        message: Bytes,
        last: bool,
    },
    End(Failure),
}

struct NewsQueue {
    bell: Arc<Bell>,
    news: Mutex<VecDeque<(u64, News)>>,
}

impl NewsQueue {
    fn push(&self, call: u64, news: News) {
        self.news.lock().expect("nobody panics while holding it").push_back((call, news));
        self.bell.ring();
    }
}

/// The state of a call, kept until its end is drained.
struct Live {
    _task: Abort,
    outgoing: Option<Sender<Outgoing>>,
    credits: Arc<Semaphore>,
}

#[derive(Default)]
struct Table {
    next: u64,
    live: HashMap<u64, Live>,
}

#[pyclass(frozen, module = "pyetcd._native")]
pub struct Calls {
    queue: Arc<NewsQueue>,
    table: Local<Mutex<Table>>,
}

/// `(call, message, code, text, unsent)`; no message: the call is over.
type Told<'py> = (u64, Option<Bound<'py, PyBytes>>, u32, String, bool);

#[pymethods]
impl Calls {
    #[new]
    fn new(wake: &Wake) -> Self {
        let queue = NewsQueue { bell: wake.bell.clone(), news: Mutex::default() };
        Self { queue: Arc::new(queue), table: Local::new(Mutex::default()) }
    }

    /// Begin a unary call.
    #[pyo3(signature = (channel, path, payload, metadata = Vec::new(), timeout = None))]
    fn unary(
        &self,
        py: Python<'_>,
        channel: &Channel,
        path: &str,
        payload: &[u8],
        metadata: Vec<(String, String)>,
        timeout: Option<f64>,
    ) -> PyResult<u64> {
        let (link, request) = channel.request(path, &metadata, timeout)?;
        let message = call::frame(payload).map_err(|status| rpc_error(py, status))?;
        let queue = self.queue.clone();
        self.begin(py, None, |number, _| async move {
            queue.push(
                number,
                match call::unary(link, request, message).await {
                    Ok(message) => News::Message { message, last: true },
                    Err(failure) => News::End(failure),
                },
            );
        })
    }

    /// Open a stream.
    #[pyo3(signature = (channel, path, metadata = Vec::new(), timeout = None))]
    fn open(
        &self,
        py: Python<'_>,
        channel: &Channel,
        path: &str,
        metadata: Vec<(String, String)>,
        timeout: Option<f64>,
    ) -> PyResult<u64> {
        let (link, request) = channel.request(path, &metadata, timeout)?;
        let queue = self.queue.clone();
        let (outgoing, to_send) = mpsc::channel(UNSENT);
        self.begin(py, Some(outgoing), |number, credits| async move {
            let (received, incoming) = mpsc::channel(1);
            tokio::join!(call::stream(link, request, to_send, received), hand_over(&queue, number, incoming, &credits));
        })
    }

    /// Queue a message on a stream. Returns false if the send queue is full or the stream has ended.
    fn send(&self, py: Python<'_>, call: u64, payload: &[u8]) -> PyResult<bool> {
        let message = call::frame(payload).map_err(|status| rpc_error(py, status))?;
        let Some(table) = self.table() else { return Ok(false) };
        let Some(Live { outgoing, .. }) = table.live.get(&call) else { return Ok(false) };
        let Some(outgoing) = outgoing else { return Err(PyValueError::new_err("send after half_close")) };
        Ok(outgoing.try_send(Outgoing(message)).is_ok())
    }

    /// Send no more on a stream.
    fn half_close(&self, call: u64) {
        let Some(mut table) = self.table() else { return };
        if let Some(live) = table.live.get_mut(&call) {
            live.outgoing = None;
        }
    }

    /// Acknowledge `count` messages of a stream, so that as many more may be delivered.
    fn read(&self, call: u64, count: usize) {
        let Some(table) = self.table() else { return };
        if let Some(live) = table.live.get(&call) {
            live.credits.add_permits(count);
        }
    }

    /// Cancel a call. Nothing further is delivered for it.
    fn cancel(&self, call: u64) {
        let live = self.table().and_then(|mut table| table.live.remove(&call));
        drop(live);
    }

    /// How many calls are under way.
    fn under_way(&self) -> usize {
        self.table().map_or(0, |table| table.live.len())
    }

    /// Up to `max_news` of `(call, message, code, text, unsent)`. An item without a message ends its call with that
    /// status. A unary call also ends with its message.
    fn drain<'py>(&self, py: Python<'py>, max_news: usize) -> Vec<Told<'py>> {
        let Some(mut table) = self.table() else { return Vec::new() };
        let mut news = self.queue.news.lock().expect("nobody panics while holding it");
        let count = news.len().min(max_news);
        let taken: Vec<(u64, News)> = news.drain(..count).collect();
        drop(news);
        let mut told = Vec::with_capacity(taken.len());
        for (call, news) in taken {
            if !table.live.contains_key(&call) {
                continue;
            }
            match news {
                News::Message { message, last } => {
                    if last {
                        table.live.remove(&call);
                    }
                    told.push((call, Some(PyBytes::new(py, &message)), 0, String::new(), false));
                }
                News::End(Failure { status: Status { code, message }, unsent }) => {
                    table.live.remove(&call);
                    told.push((call, None, code, message, unsent));
                }
            }
        }
        told
    }
}

impl Calls {
    /// The calls, or None in a forked child.
    fn table(&self) -> Option<MutexGuard<'_, Table>> {
        self.table.get().map(|table| table.lock().expect("nobody panics while holding it"))
    }

    /// Assign a call number, spawn `task` with it and register the call.
    fn begin<F>(
        &self,
        py: Python<'_>,
        outgoing: Option<Sender<Outgoing>>,
        task: impl FnOnce(u64, Arc<Semaphore>) -> F,
    ) -> PyResult<u64>
    where
        F: std::future::Future<Output = ()> + Send + 'static,
    {
        let credits = Arc::new(Semaphore::new(AHEAD));
        let runtime = runtime()?;
        let mut table = self.table().ok_or_else(|| inherited(py))?;
        table.next += 1;
        let number = table.next;
        let task = runtime.spawn(task(number, credits.clone()));
        table.live.insert(number, Live { _task: Abort(task.abort_handle()), outgoing, credits });
        Ok(number)
    }
}

/// Queue each message of a stream as Python makes room for it, then queue the final status.
async fn hand_over(queue: &NewsQueue, call: u64, mut incoming: Receiver<Result<Bytes, Status>>, credits: &Semaphore) {
    loop {
        match incoming.recv().await {
            Some(Ok(message)) => {
                // The semaphore is never closed.
                if let Ok(credit) = credits.acquire().await {
                    credit.forget();
                }
                queue.push(call, News::Message { message, last: false });
            }
            Some(Err(status)) => return queue.push(call, News::End(status.into())),
            None => return queue.push(call, News::End(Status::new(0, "").into())),
        }
    }
}
