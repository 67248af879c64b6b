//! The gRPC methods served, by their paths.

use rustc_hash::FxHashMap;

use crate::grpc::{self, Status};

pub struct Methods {
    by_path: FxHashMap<String, (u32, bool)>,
}

impl Methods {
    pub fn new(methods: Vec<(String, bool)>) -> Self {
        let indexed = methods.into_iter().zip(0u32..);
        Self { by_path: indexed.map(|((path, is_streaming), index)| (path, (index, is_streaming))).collect() }
    }

    /// Index of a method and whether it streams.
    pub fn find(&self, path: &str) -> Result<(u32, bool), Status> {
        self.by_path.get(path).copied().ok_or_else(|| self.unknown(path))
    }

    fn unknown(&self, path: &str) -> Status {
        let Some((service, method)) = path.strip_prefix('/').and_then(|path| path.rsplit_once('/')) else {
            return Status::new(grpc::UNIMPLEMENTED, format!("malformed method name: {path:?}"));
        };
        let prefix = format!("/{service}/");
        let known =
            self.by_path.keys().any(|path| path.strip_prefix(&prefix).is_some_and(|method| !method.contains('/')));
        let text = if known {
            format!("unknown method {method} for service {service}")
        } else {
            format!("unknown service {service}")
        };
        Status::new(grpc::UNIMPLEMENTED, text)
    }
}
