//! A blocking gRPC client for command-line programs: one HTTP/2 connection, dialled at first use and again after a loss.
//!
//! All channels of the process share one thread, which owns the sockets and never touches Python. A blocked call waits in
//! slices, without the GIL, and asks Python for signals in between, so that Ctrl-C works.

mod call;
mod calls;
mod keep_alive;
mod link;
mod process;

use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use pyo3::create_exception;
use pyo3::exceptions::{PyException, PyTimeoutError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyBytes;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinError};

use crate::crypto::Choice;
use crate::dial::{DialTls, Target, TlsOptions};
use crate::grpc::Status;
use crate::x509::Allowed;
use call::{Failure, Outgoing, RequestHead};
pub use calls::Calls;
use keep_alive::KeepAlive;
use link::{ChannelLink, ChannelRoute, UNAVAILABLE};
use process::{Local, runtime};

create_exception!(pyetcd._native, RpcError, PyException, "A gRPC status other than OK.");

/// How long a signal may go unnoticed.
const SLICE: Duration = Duration::from_millis(50);
/// The capacity of a stream's queue in each direction.
const QUEUE_MESSAGES: usize = 16;

/// The names Go prints for codes.
const CODE_NAMES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// Wait for a future on the client's thread. Returns None on timeout, and an error if a signal handler raises.
fn wait<F>(py: Python<'_>, limit: Option<Duration>, future: F) -> PyResult<Option<F::Output>>
where
    F: Future + Send,
    F::Output: Send,
{
    let handle = runtime()?;
    let mut future = std::pin::pin!(future);
    let end = limit.map(|limit| Instant::now() + limit);
    loop {
        let left = end.map_or(SLICE, |end| end.saturating_duration_since(Instant::now()).min(SLICE));
        let pinned = future.as_mut();
        let done = py.detach(|| handle.block_on(async { tokio::time::timeout(left, pinned).await.ok() }));
        if done.is_some() {
            return Ok(done);
        }
        py.check_signals()?;
        if end.is_some_and(|end| Instant::now() >= end) {
            return Ok(None);
        }
    }
}

fn rpc_error(py: Python<'_>, failure: impl Into<Failure>) -> PyErr {
    let Failure { status: Status { code, message }, unsent } = failure.into();
    let name = CODE_NAMES.get(code as usize).map_or_else(|| format!("Code({code})"), ToString::to_string);
    let error = RpcError::new_err(format!("rpc error: code = {name} desc = {message}"));
    let value = error.value(py);
    let told = value.setattr("code", code).and_then(|()| value.setattr("message", message));
    match told.and_then(|()| value.setattr("unsent", unsent)) {
        Ok(()) => error,
        Err(other) => other,
    }
}

/// The status of a call whose task panicked.
fn lost(error: &JoinError) -> Status {
    Status::new(13, format!("client task failed: {error}"))
}

/// The error for a stream or a table of calls that a forked child has inherited.
fn inherited(py: Python<'_>) -> PyErr {
    rpc_error(py, Status::new(UNAVAILABLE, "the call belongs to the parent process"))
}

fn duration(name: &str, seconds: Option<f64>) -> PyResult<Option<Duration>> {
    seconds
        .map(|seconds| {
            // A deadline in the past is a deadline of now.
            Duration::try_from_secs_f64(seconds.max(0.0))
                .map_err(|_| PyValueError::new_err(format!("{name} is not a number of seconds")))
        })
        .transpose()
}

#[pyclass(frozen, module = "pyetcd._native")]
pub struct Channel {
    route: Arc<ChannelRoute>,
    /// The link's certificates, kept here for the link of a forked child.
    tls: Option<Mutex<Arc<DialTls>>>,
    link: Mutex<Option<Local<Arc<ChannelLink>>>>,
}

#[pymethods]
impl Channel {
    #[new]
    #[pyo3(signature = (
        target, *, authority = None, tls = false, ca = None, cert = None, key = None, server_name = None,
        insecure_skip_verify = false, connect_timeout = 20.0, keepalive_time = 0.0, keepalive_timeout = 20.0,
        keepalive_idle = false,
    ))]
    #[allow(clippy::too_many_arguments)]
    fn new(
        target: &str,
        authority: Option<String>,
        tls: bool,
        ca: Option<&[u8]>,
        cert: Option<&[u8]>,
        key: Option<&[u8]>,
        server_name: Option<&str>,
        insecure_skip_verify: bool,
        connect_timeout: f64,
        keepalive_time: f64,
        keepalive_timeout: f64,
        keepalive_idle: bool,
    ) -> PyResult<Self> {
        let target = Target::parse(target).map_err(PyValueError::new_err)?;
        let options = TlsOptions {
            ca,
            cert,
            key,
            server_name,
            insecure_skip_verify,
            protocols: &[b"h2"],
            choice: Choice::default(),
            allowed: Allowed::default(),
        };
        let tls = if tls { Some(options.build().map_err(PyValueError::new_err)?) } else { None };
        let connect_timeout = duration("connect_timeout", Some(connect_timeout))?.unwrap_or(Duration::MAX);
        let every = duration("keepalive_time", Some(keepalive_time))?.filter(|every| !every.is_zero());
        let patience = duration("keepalive_timeout", Some(keepalive_timeout))?.unwrap_or(Duration::MAX);
        let keep_alive = every.map(|every| KeepAlive { every, patience, idle: keepalive_idle });
        let route = ChannelRoute::new(target, authority, connect_timeout, keep_alive).map_err(PyValueError::new_err)?;
        Ok(Self { route: Arc::new(route), tls: tls.map(|tls| Mutex::new(Arc::new(tls))), link: Mutex::default() })
    }

    /// One call. RpcError on any failure; a timeout is code 4 with `context deadline exceeded`.
    #[pyo3(signature = (path, payload, metadata = Vec::new(), timeout = None))]
    fn unary<'py>(
        &self,
        py: Python<'py>,
        path: &str,
        payload: &[u8],
        metadata: Vec<(String, String)>,
        timeout: Option<f64>,
    ) -> PyResult<Bound<'py, PyBytes>> {
        let (link, request) = self.request(path, &metadata, timeout)?;
        let message = call::frame(payload).map_err(|status| rpc_error(py, status))?;
        let task = runtime()?.spawn(call::unary(link, request, message));
        let guard = Abort(task.abort_handle());
        let answer = wait(py, None, task)?;
        drop(guard);
        match answer {
            Some(Ok(Ok(message))) => Ok(PyBytes::new(py, &message)),
            Some(Ok(Err(failure))) => Err(rpc_error(py, failure)),
            Some(Err(error)) => Err(rpc_error(py, lost(&error))),
            None => unreachable!("a wait without a limit has an end"),
        }
    }

    /// Open a stream. Its `recv` reports any failure.
    #[pyo3(signature = (path, metadata = Vec::new(), timeout = None))]
    fn stream(&self, path: &str, metadata: Vec<(String, String)>, timeout: Option<f64>) -> PyResult<ClientStream> {
        let (link, request) = self.request(path, &metadata, timeout)?;
        let (outgoing, to_send) = mpsc::channel(QUEUE_MESSAGES);
        let (received, incoming) = mpsc::channel(QUEUE_MESSAGES);
        let task = runtime()?.spawn(call::stream(link, request, to_send, received));
        let task = Abort(task.abort_handle());
        let incoming = tokio::sync::Mutex::new(incoming);
        let stream = BlockingStream { outgoing: Mutex::new(Some(outgoing)), incoming, end: Mutex::new(None), task };
        Ok(ClientStream(Local::new(stream)))
    }

    /// Use another channel's certificates for future connections. The open connection is kept.
    fn adopt(&self, other: &Channel) {
        if let (Some(own), Some(fresh)) = (&self.tls, other.certificates()) {
            *own.lock().expect("nobody panics while holding it") = fresh.clone();
            self.link().adopt(fresh);
        }
    }

    fn close(&self) {
        self.link().close();
    }
}

impl Channel {
    fn certificates(&self) -> Option<Arc<DialTls>> {
        self.tls.as_ref().map(|tls| tls.lock().expect("nobody panics while holding it").clone())
    }

    /// This process's link, made on first use.
    fn link(&self) -> Arc<ChannelLink> {
        let mut made = self.link.lock().expect("nobody panics while holding it");
        if let Some(link) = made.as_ref().and_then(Local::get) {
            return link.clone();
        }
        let link = Arc::new(ChannelLink::new(self.route.clone(), self.certificates()));
        *made = Some(Local::new(link.clone()));
        link
    }

    fn request(
        &self,
        path: &str,
        metadata: &[(String, String)],
        timeout: Option<f64>,
    ) -> PyResult<(Arc<ChannelLink>, RequestHead)> {
        let link = self.link();
        let request = RequestHead::new(&link, path, metadata, duration("timeout", timeout)?);
        Ok((link, request.map_err(PyValueError::new_err)?))
    }
}

/// Ends a task when dropped; the h2 library then resets its stream.
struct Abort(AbortHandle);

impl Drop for Abort {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[pyclass(frozen, module = "pyetcd._native")]
pub struct ClientStream(Local<BlockingStream>);

struct BlockingStream {
    outgoing: Mutex<Option<mpsc::Sender<Outgoing>>>,
    incoming: tokio::sync::Mutex<mpsc::Receiver<Result<Bytes, Status>>>,
    /// How the stream ended, once it is known: every later `recv` says the same.
    end: Mutex<Option<Result<(), (u32, String)>>>,
    task: Abort,
}

#[pymethods]
impl ClientStream {
    /// Queue one message, and block while the queue is full. On an ended stream this does nothing; `recv` tells why.
    fn send(&self, py: Python<'_>, payload: &[u8]) -> PyResult<()> {
        let stream = self.0.get().ok_or_else(|| inherited(py))?;
        let message = call::frame(payload).map_err(|status| rpc_error(py, status))?;
        let sender = stream.outgoing.lock().expect("nobody panics while holding it").clone();
        let Some(sender) = sender else { return Err(PyValueError::new_err("send after half_close")) };
        wait(py, None, async move { sender.send(Outgoing(message)).await.is_ok() })?;
        Ok(())
    }

    /// Send no more.
    fn half_close(&self) {
        let Some(stream) = self.0.get() else { return };
        stream.outgoing.lock().expect("nobody panics while holding it").take();
    }

    /// The next message, or None if the call ended with OK. Raises RpcError for another status, or TimeoutError.
    #[pyo3(signature = (timeout = None))]
    fn recv<'py>(&self, py: Python<'py>, timeout: Option<f64>) -> PyResult<Option<Bound<'py, PyBytes>>> {
        let stream = self.0.get().ok_or_else(|| inherited(py))?;
        let limit = duration("timeout", timeout)?;
        if let Some(end) = stream.end.lock().expect("nobody panics while holding it").clone() {
            return end.map(|()| None).map_err(|(code, message)| rpc_error(py, Status { code, message }));
        }
        let next = async { stream.incoming.lock().await.recv().await };
        match wait(py, limit, next)? {
            None => Err(PyTimeoutError::new_err("timed out")),
            Some(Some(Ok(message))) => Ok(Some(PyBytes::new(py, &message))),
            Some(Some(Err(status))) => {
                *stream.end.lock().expect("nobody panics while holding it") =
                    Some(Err((status.code, status.message.clone())));
                Err(rpc_error(py, status))
            }
            Some(None) => Ok(None),
        }
    }

    /// Cancel the stream. A later `recv` raises RpcError.
    fn cancel(&self) {
        let Some(stream) = self.0.get() else { return };
        let mut end = stream.end.lock().expect("nobody panics while holding it");
        end.get_or_insert_with(|| Err((1, "context canceled".into())));
        drop(end);
        stream.task.0.abort();
    }
}
