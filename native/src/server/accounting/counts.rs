//! Counts gRPC calls for the metrics, by method and by the value of one request header.
//!
//! The counts match those of grpc-go's interceptors: a unary call begins with its message, and a stream when it opens.
//! Calls rejected earlier (an unknown method, an oversized or truncated unary message) are not counted. Each lane
//! writes its own counts, and the loop's thread adds them up. An increment costs about a nanosecond.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::HeaderMap;
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::grpc;

/// Codes from OK to Unauthenticated.
const CODES: usize = 17;
/// The most distinct header values that a lane counts. Further values are not reported.
const CALLERS_MAX: usize = 1000;
/// Longer values are not reported either. They would stay in memory, and in every scrape.
const CALLER_BYTES_MAX: usize = 256;

/// One number with a single writer.
#[derive(Default)]
pub struct Count(AtomicU64);

impl Count {
    pub fn add(&self, more: u64) {
        self.0.store(self.0.load(Ordering::Relaxed).wrapping_add(more), Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The calls of one method.
#[derive(Default)]
pub struct MethodCounts {
    started: Count,
    received: Count,
    sent: Count,
    /// Streams whose client has half-closed or disconnected.
    read_to_end: Count,
    ended: [Count; CODES],
    /// Durations by bucket; the last is for those beyond every bound.
    durations: Vec<Count>,
    nanoseconds: Count,
}

/// The calls that carried one value of the caller header.
#[derive(Default)]
pub struct Caller {
    unary: Count,
    streams: Count,
}

/// One method's `MethodCounts`, summed over all lanes.
pub struct MethodTotals {
    started: u64,
    received: u64,
    sent: u64,
    read_to_end: u64,
    ended: Vec<u64>,
    durations: Vec<u64>,
    seconds: f64,
}

impl MethodTotals {
    /// Convert to the tuple that Python's `Server.call_counts` returns.
    pub fn into_tuple(self, py: Python<'_>) -> PyResult<Bound<'_, PyTuple>> {
        let fields =
            (self.started, self.received, self.sent, self.read_to_end, self.ended, self.durations, self.seconds);
        fields.into_pyobject(py)
    }
}

/// The counters of one lane.
pub struct Counts {
    methods: Vec<MethodCounts>,
    bounds: Vec<Duration>,
    header: String,
    callers: Mutex<HashMap<String, Arc<Caller>>>,
    received_bytes: Count,
    sent_bytes: Count,
}

impl Counts {
    /// Create the counters for this many methods. `bounds` holds the ascending upper bounds of the duration buckets.
    /// `header` names the caller header. An empty value turns the respective count off.
    pub fn new(methods: usize, bounds: Vec<Duration>, header: String) -> Self {
        let buckets = if bounds.is_empty() { 0 } else { bounds.len() + 1 };
        let method = || MethodCounts {
            durations: std::iter::repeat_with(Count::default).take(buckets).collect(),
            ..MethodCounts::default()
        };
        Self {
            methods: std::iter::repeat_with(method).take(methods).collect(),
            bounds,
            header,
            callers: Mutex::default(),
            received_bytes: Count::default(),
            sent_bytes: Count::default(),
        }
    }

    // The wire's side.

    /// The counters for these headers. Called once for each connection, and again when its headers change.
    pub fn caller(&self, headers: &HeaderMap) -> Option<Arc<Caller>> {
        if self.header.is_empty() {
            return None;
        }
        let value = match headers.get(&self.header) {
            Some(value) => String::from_utf8_lossy(value.as_bytes()).into_owned(),
            None => "unknown".to_owned(),
        };
        let mut callers = self.callers.lock().expect("nobody panics while holding the callers");
        let known = callers.len();
        if let Some(caller) = callers.get(&value) {
            return Some(caller.clone());
        }
        let caller = Arc::new(Caller::default());
        if known < CALLERS_MAX && value.len() <= CALLER_BYTES_MAX {
            callers.insert(value, caller.clone());
        }
        Some(caller)
    }

    /// Count the start of a unary call, and its request.
    pub fn unary(&self, method: u32, bytes: usize, caller: Option<&Caller>) {
        let counts = &self.methods[method as usize];
        counts.started.add(1);
        counts.received.add(1);
        self.received_bytes.add(bytes as u64);
        if let Some(caller) = caller {
            caller.unary.add(1);
        }
    }

    /// Count the start of a stream.
    pub fn opened(&self, method: u32, caller: Option<&Caller>) {
        self.methods[method as usize].started.add(1);
        if let Some(caller) = caller {
            caller.streams.add(1);
        }
    }

    /// Count a message that a stream has received.
    pub fn message(&self, method: u32, bytes: usize) {
        self.methods[method as usize].received.add(1);
        self.received_bytes.add(bytes as u64);
    }

    pub fn read_to_end(&self, method: u32) {
        self.methods[method as usize].read_to_end.add(1);
    }

    pub fn sent(&self, method: u32, bytes: usize) {
        self.methods[method as usize].sent.add(1);
        self.sent_bytes.add(bytes as u64);
    }

    /// Count the end of a call, by its status code and its duration.
    pub fn ended(&self, method: u32, code: u32, took: Duration) {
        let counts = &self.methods[method as usize];
        let code = if (code as usize) < CODES { code } else { grpc::UNKNOWN };
        counts.ended[code as usize].add(1);
        if !self.bounds.is_empty() {
            let bucket = self.bounds.partition_point(|bound| *bound < took);
            counts.durations[bucket].add(1);
            counts.nanoseconds.add(u64::try_from(took.as_nanos()).unwrap_or(u64::MAX));
        }
    }
}

// The loop's side.

/// The bytes received and sent.
pub fn bytes(lanes: &[&Counts]) -> (u64, u64) {
    let total = |count: fn(&Counts) -> &Count| lanes.iter().map(|lane| count(lane).get()).sum();
    (total(|lane| &lane.received_bytes), total(|lane| &lane.sent_bytes))
}

/// Sum each method's counters over all lanes.
pub fn methods(lanes: &[&Counts]) -> Vec<MethodTotals> {
    (0..lanes[0].methods.len()).map(|method| method_totals(lanes, method)).collect()
}

fn method_totals(lanes: &[&Counts], method: usize) -> MethodTotals {
    let total = |count: &dyn Fn(&MethodCounts) -> &Count| {
        lanes.iter().map(|lane| count(&lane.methods[method]).get()).fold(0, u64::wrapping_add)
    };
    let buckets = lanes[0].methods[method].durations.len();
    MethodTotals {
        started: total(&|counts| &counts.started),
        received: total(&|counts| &counts.received),
        sent: total(&|counts| &counts.sent),
        read_to_end: total(&|counts| &counts.read_to_end),
        ended: (0..CODES).map(|code| total(&|counts| &counts.ended[code])).collect(),
        durations: (0..buckets).map(|bucket| total(&|counts| &counts.durations[bucket])).collect(),
        seconds: Duration::from_nanos(total(&|counts| &counts.nanoseconds)).as_secs_f64(),
    }
}

/// Sum the unary calls and the streams over all lanes, for each value of the caller header.
pub fn callers(lanes: &[&Counts]) -> Vec<(String, u64, u64)> {
    let mut totals = HashMap::<String, (u64, u64)>::new();
    for lane in lanes {
        for (value, caller) in lane.callers.lock().expect("nobody panics while holding the callers").iter() {
            let (unary, streams) = totals.entry(value.clone()).or_default();
            *unary += caller.unary.get();
            *streams += caller.streams.get();
        }
    }
    totals.into_iter().map(|(value, (unary, streams))| (value, unary, streams)).collect()
}

/// Convert the bounds of the duration buckets from seconds.
pub fn bounds(seconds: Vec<f64>) -> PyResult<Vec<Duration>> {
    let bound = |seconds| {
        Duration::try_from_secs_f64(seconds)
            .map_err(|error| pyo3::exceptions::PyValueError::new_err(format!("duration_bounds: {error}")))
    };
    seconds.into_iter().map(bound).collect()
}
