//! The commands that the loop's thread sends to a lane. Only `Adopt` comes from the first lane.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Method, StatusCode, Uri};
use tokio::sync::watch;

use super::backlog::Backlog;
use super::body::Body;
use crate::dial::{DialTls, Proxy};
use crate::server::transport::door::{Arrival, Door};

pub enum Command {
    Reply { call: u64, body: Body },
    ReplyInParts { call: u64, bytes: u32, backlog: Arc<Backlog> },
    MessageInParts { call: u64, bytes: u32 },
    Finish { call: u64, code: u32, message: String },
    Send { call: u64, body: Body },
    Fanout { calls: Vec<u64>, body: Body },
    HttpReply { call: u64, status: StatusCode, headers: HeaderMap, body: Body, end: bool },
    Consumed { call: u64, bytes: usize, kept: usize },
    Dial(Box<Dial>),
    HangUp { call: u64 },
    AskToReconnect { call: u64, age: Duration },
    AskAllToReconnect,
    Open(Door),
    Adopt(Box<Arrival>),
    StopAccepting,
    SayGoodbye,
    Shutdown { grace: Duration },
}

impl Command {
    /// The call that it concerns, or 0. The calls of a `Fanout` share one lane.
    pub fn call(&self) -> u64 {
        match self {
            Self::Reply { call, .. }
            | Self::ReplyInParts { call, .. }
            | Self::MessageInParts { call, .. }
            | Self::Finish { call, .. }
            | Self::Send { call, .. }
            | Self::HttpReply { call, .. }
            | Self::Consumed { call, .. }
            | Self::AskToReconnect { call, .. }
            | Self::HangUp { call } => *call,
            Self::Fanout { calls, .. } => calls.first().copied().unwrap_or_default(),
            Self::Dial(dial) => dial.call,
            Self::Open(_)
            | Self::Adopt(_)
            | Self::AskAllToReconnect
            | Self::StopAccepting
            | Self::SayGoodbye
            | Self::Shutdown { .. } => 0,
        }
    }
}

/// A request to be made.
pub struct Dial {
    pub call: u64,
    pub route: Route,
    pub method: Method,
    pub path: Uri,
    pub headers: HeaderMap,
    pub body: Body,
    /// The response body is streamed to Python.
    pub streams_response: bool,
    /// Set if the request body is streamed. It counts the unsent bytes.
    pub upload: Option<Arc<Backlog>>,
    pub connect_timeout: Option<Duration>,
    pub idle_timeout: Option<Duration>,
    pub timeout: Option<Duration>,
}

/// The target of a connection, and how to reach it.
#[derive(Clone)]
pub struct Route {
    pub target: String,
    pub tls: Option<Arc<DialTls>>,
    /// The settings that replace `tls` later.
    pub tls_changes: Option<watch::Receiver<Arc<DialTls>>>,
    /// The source address. If None, the system chooses.
    pub local: Option<IpAddr>,
    pub proxy: Option<Proxy>,
}
