//! Exposes call metadata and plain HTTP messages to Python.
//!
//! The calls of one connection mostly carry the same headers. The first one's description is kept with the connection;
//! a later call whose headers are equal shares it, and Python gets the same `Meta` object again.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::header::{HeaderMap, HeaderName, HeaderValue};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::grpc::is_grpc;
use crate::server::accounting::counts::Caller;
use crate::server::accounting::seats::{Charge, Seat};
use crate::server::accounting::usage::Peer;

/// The memory that a header takes besides its name and value.
const HEADER_BYTES: usize = 96;
/// A larger charge for headers stays pending, or a few streams could pass for a client with many watches.
const ESTABLISHED_BYTES_MAX: usize = 32 << 10;

/// Whether a header only concerns the transport of one call. Handlers do not need those.
fn is_per_call(name: &HeaderName) -> bool {
    name.as_str() == "grpc-timeout" || name == http::header::CONTENT_LENGTH
}

/// The metadata that calls with equal headers share.
pub struct Description {
    peer: Arc<Peer>,
    authority: String,
    headers: Vec<(HeaderName, HeaderValue)>,
    charge: Option<Charge>,
}

impl Description {
    pub fn new(peer: &Arc<Peer>, seat: &Arc<Seat>, authority: &str, headers: &HeaderMap) -> Self {
        // The slot or the request has a second copy.
        let charge = Some(Charge::new(seat, 2 * (authority.len() + memory_of(headers))));
        let kept = headers.iter().filter(|(name, _)| !is_per_call(name));
        let headers = kept.map(|(name, value)| (name.clone(), value.clone())).collect();
        Self { peer: peer.clone(), authority: authority.to_owned(), headers, charge }
    }

    /// A stream with this metadata has had its first answer.
    pub fn establish(&self) {
        if let Some(charge) = self.charge.as_ref().filter(|charge| charge.bytes() <= ESTABLISHED_BYTES_MAX) {
            charge.establish();
        }
    }

    /// The seat of the connection. A description that Python has made has none.
    pub fn seat(&self) -> Option<&Arc<Seat>> {
        self.charge.as_ref().map(Charge::seat)
    }

    fn find(&self, wanted: &str) -> Option<String> {
        self.headers.iter().find(|(name, _)| name.as_str() == wanted).map(|(_, value)| latin1(value))
    }
}

/// The memory that a copy of these headers takes.
pub fn memory_of(headers: &HeaderMap) -> usize {
    headers.iter().map(|(name, value)| name.as_str().len() + value.len() + HEADER_BYTES).sum()
}

fn latin1(value: &HeaderValue) -> String {
    value.as_bytes().iter().copied().map(char::from).collect()
}

/// Copy headers into a list.
pub fn listed(headers: &HeaderMap) -> Vec<(HeaderName, HeaderValue)> {
    headers.iter().map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn texts(headers: &[(HeaderName, HeaderValue)]) -> Vec<(String, String)> {
    headers.iter().map(|(name, value)| (name.as_str().to_owned(), latin1(value))).collect()
}

/// The kind of a request's body, according to its headers.
pub enum Content {
    Grpc {
        /// Its messages may be compressed.
        gzip: bool,
    },
    /// gRPC with this unsupported compression.
    UnknownCoding(String),
    Other,
}

impl Content {
    pub fn of(headers: &HeaderMap) -> Self {
        let kind = headers.get(http::header::CONTENT_TYPE);
        if !kind.is_some_and(|kind| is_grpc(kind.as_bytes())) {
            return Self::Other;
        }
        match headers.get("grpc-encoding").map(HeaderValue::as_bytes) {
            None | Some(b"" | b"identity") => Self::Grpc { gzip: false },
            Some(b"gzip") => Self::Grpc { gzip: true },
            Some(coding) => Self::UnknownCoding(String::from_utf8_lossy(coding).into_owned()),
        }
    }
}

/// The raw authority and headers, for comparison with the next request.
type RawHead = (Vec<u8>, Vec<u8>);

/// A description with the Python object made from it the first time it is needed.
pub struct Slot {
    pub description: Arc<Description>,
    pub caller: Option<Arc<Caller>>,
    pub content: Content,
    pub came_as: RawHead,
    object: OnceLock<Py<Meta>>,
}

impl Slot {
    pub fn new(description: Description, caller: Option<Arc<Caller>>, content: Content, came_as: RawHead) -> Arc<Self> {
        Arc::new(Self { description: Arc::new(description), caller, content, came_as, object: OnceLock::new() })
    }

    /// The Python object for a call: the shared one unless the call has a timeout of its own.
    pub fn object<'py>(&self, py: Python<'py>, timeout_seconds: Option<f64>) -> PyResult<Bound<'py, Meta>> {
        if timeout_seconds.is_some() {
            return Bound::new(py, Meta { description: self.description.clone(), timeout_seconds });
        }
        if let Some(object) = self.object.get() {
            return Ok(object.bind(py).clone());
        }
        let object = Bound::new(py, Meta { description: self.description.clone(), timeout_seconds: None })?;
        // If another thread was first, this object is simply not shared.
        let _ = self.object.set(object.clone().unbind());
        Ok(object)
    }
}

#[pyclass(frozen, module = "pyetcd._native")]
pub struct Meta {
    description: Arc<Description>,
    #[pyo3(get)]
    timeout_seconds: Option<f64>,
}

impl Meta {
    pub fn seat(&self) -> Option<&Arc<Seat>> {
        self.description.seat()
    }
}

#[pymethods]
impl Meta {
    /// Build the metadata of a call that did not arrive over gRPC.
    #[new]
    #[pyo3(signature = (*, peer, authority, headers, timeout_seconds = None, certificate_names = vec![], beside = None))]
    fn new(
        peer: String,
        authority: &str,
        headers: Vec<(String, String)>,
        timeout_seconds: Option<f64>,
        mut certificate_names: Vec<String>,
        beside: Option<&Self>,
    ) -> PyResult<Self> {
        let common_name = certificate_names.pop().unwrap_or_default();
        let peer = Arc::new(Peer { common_name, ..Peer::new(peer) });
        let mut kept = Vec::with_capacity(headers.len());
        for (name, value) in headers {
            let bad = |what: &str| PyValueError::new_err(format!("bad {what} of header {name:?}"));
            let bytes: Result<Vec<u8>, _> = value.chars().map(|char| u8::try_from(u32::from(char))).collect();
            let bytes = bytes.map_err(|_| bad("value"))?;
            let value = HeaderValue::from_bytes(&bytes).map_err(|_| bad("value"))?;
            kept.push((HeaderName::from_bytes(name.as_bytes()).map_err(|_| bad("name"))?, value));
        }
        kept.retain(|(name, _)| !is_per_call(name));
        let charge = beside.and_then(Self::seat).map(|seat| Charge::new(seat, 0));
        let description = Description { peer, authority: authority.to_owned(), headers: kept, charge };
        Ok(Self { description: Arc::new(description), timeout_seconds })
    }

    fn header(&self, name: &str) -> Option<String> {
        self.description.find(name)
    }

    /// The `token` metadata value, else `authorization`, or None.
    #[getter]
    fn token(&self) -> Option<String> {
        self.description.find("token").or_else(|| self.description.find("authorization"))
    }

    #[getter]
    fn peer(&self) -> &str {
        &self.description.peer.address
    }

    #[getter]
    fn connection(&self) -> u64 {
        self.description.peer.number
    }

    #[getter]
    fn is_secure(&self) -> bool {
        self.description.peer.is_secure
    }

    #[getter]
    fn authority(&self) -> &str {
        &self.description.authority
    }

    #[getter]
    fn common_name(&self) -> &str {
        &self.description.peer.common_name
    }

    #[getter]
    fn certificate_names(&self) -> Vec<&str> {
        Some(self.common_name()).filter(|name| !name.is_empty()).into_iter().collect()
    }

    #[getter]
    fn headers(&self) -> Vec<(String, String)> {
        texts(&self.description.headers)
    }
}

/// The body of a plain HTTP request.
pub enum Received {
    Whole(Bytes),
    /// It was dropped, because it had grown to this many bytes.
    Cut(usize),
}

impl Received {
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Whole(bytes) => bytes,
            Self::Cut(_) => &[],
        }
    }
}

/// A plain HTTP request, whole.
pub struct Request {
    pub method: String,
    pub target: String,
    pub headers: Vec<(HeaderName, HeaderValue)>,
    pub body: Received,
}

#[pyclass(frozen, module = "pyetcd._native")]
pub struct HttpRequest {
    request: Request,
}

impl From<Request> for HttpRequest {
    fn from(request: Request) -> Self {
        Self { request }
    }
}

#[pymethods]
impl HttpRequest {
    #[getter]
    fn method(&self) -> &str {
        &self.request.method
    }

    /// Path with query, as sent.
    #[getter]
    fn target(&self) -> &str {
        &self.request.target
    }

    #[getter]
    fn headers(&self) -> Vec<(String, String)> {
        texts(&self.request.headers)
    }

    #[getter]
    fn body<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, self.request.body.bytes())
    }

    #[getter]
    fn cut_bytes(&self) -> usize {
        match self.request.body {
            Received::Whole(_) => 0,
            Received::Cut(bytes) => bytes,
        }
    }
}

/// The response to an outgoing request. The body is empty if it is streamed.
pub struct Response {
    pub status: u16,
    pub headers: Vec<(HeaderName, HeaderValue)>,
    pub body: Bytes,
}

#[pyclass(frozen, module = "pyetcd._native")]
pub struct HttpResponse {
    response: Response,
}

impl From<Response> for HttpResponse {
    fn from(response: Response) -> Self {
        Self { response }
    }
}

#[pymethods]
impl HttpResponse {
    #[getter]
    fn status(&self) -> u16 {
        self.response.status
    }

    #[getter]
    fn headers(&self) -> Vec<(String, String)> {
        texts(&self.response.headers)
    }

    #[getter]
    fn body<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.response.body)
    }
}
