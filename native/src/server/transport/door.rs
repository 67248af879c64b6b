//! A listening socket with its settings, as Python hands it to the wire's thread, and the connections it lets in.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use socket2::Socket as RawSocket;

use super::tls::Current;
use crate::server::accounting::seats::Ticket;
use crate::socket::Detached;

/// A bound socket, on its way to the wire's thread.
pub struct Door {
    pub socket: RawSocket,
    pub unix: bool,
    /// The file is removed when the listener closes.
    pub file: Option<SocketFile>,
    pub tls: Option<Arc<Current>>,
    pub also_plain: bool,
    pub serves: Serves,
}

/// The protocols that a listener serves.
#[derive(Clone, Copy)]
pub struct Serves {
    pub grpc: bool,
    pub http: bool,
}

/// What serving an accepted connection needs besides its socket.
pub struct Admission {
    pub address: String,
    pub tls: Option<Arc<Current>>,
    pub also_plain: bool,
    pub serves: Serves,
    pub ticket: Ticket,
    pub _occupancy: Arc<()>,
}

/// A connection on its way to another lane.
pub struct Arrival {
    pub socket: Detached,
    pub admission: Admission,
}

/// The file of a Unix socket, which is removed with this value, unless another socket has taken its place.
pub struct SocketFile {
    path: PathBuf,
    place: (u64, u64),
}

fn place(path: &Path) -> Option<(u64, u64)> {
    fs::symlink_metadata(path).ok().map(|found| (found.dev(), found.ino()))
}

impl SocketFile {
    pub fn at(path: &Path) -> Option<Self> {
        Some(Self { path: path.to_owned(), place: place(path)? })
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if place(&self.path) == Some(self.place) {
            // If this fails, the next listener on the path replaces the file.
            let _ = fs::remove_file(&self.path);
        }
    }
}
