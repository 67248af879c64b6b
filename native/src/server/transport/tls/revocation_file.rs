//! Caches a revocation list and reloads it when its file changes. A change applies from the next handshake on.

use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;

use crate::error_text::words;
use crate::x509::{RevocationList, revoked};

/// The revocation lists, or the error from reading them. An error rejects every client that has a certificate.
pub type Listed = Result<Vec<RevocationList>, String>;

/// File timestamps are coarse. A file younger than this could change again and keep its timestamp.
const SETTLED: Duration = Duration::from_secs(1);

/// Identifies a version of a file by device, inode, size and timestamps.
type Stamp = (u64, u64, u64, [i64; 4]);

pub struct RevocationFile {
    path: PathBuf,
    /// The cached list and its stamp. Without a stamp, the file must be read again.
    held: Mutex<(Option<Stamp>, Arc<Listed>)>,
}

impl RevocationFile {
    pub fn open(path: &str) -> Self {
        let path = PathBuf::from(path);
        let held = Mutex::new(read(&path));
        Self { path, held }
    }

    /// The cached list.
    pub fn held(&self) -> Arc<Listed> {
        self.held.lock().expect("nobody panics while holding it").1.clone()
    }

    /// The current list. This blocks on the disk.
    pub fn now(&self) -> Arc<Listed> {
        let mut held = self.held.lock().expect("nobody panics while holding it");
        let stamp = fs::metadata(&self.path).ok().and_then(|found| stamp(&found));
        if stamp.is_none() || stamp != held.0 {
            *held = read(&self.path);
        }
        held.1.clone()
    }
}

/// Raise ValueError unless the file holds usable revocation lists.
#[pyfunction]
pub fn check_revocation_file(path: &str) -> PyResult<()> {
    match RevocationFile::open(path).held().as_ref() {
        Ok(_) => Ok(()),
        Err(why) => Err(PyValueError::new_err(why.clone())),
    }
}

/// The stamp is taken before the content, so that it is never newer.
fn read(path: &PathBuf) -> (Option<Stamp>, Arc<Listed>) {
    let stamp = fs::metadata(path).ok().and_then(|found| stamp(&found));
    let listed = match fs::read(path) {
        Ok(content) => revoked(&content),
        Err(error) => {
            let action = if error.kind() == std::io::ErrorKind::IsADirectory { "read" } else { "open" };
            Err(format!("{action} {}: {}", path.display(), words(&error)))
        }
    };
    (stamp, Arc::new(listed))
}

fn stamp(found: &Metadata) -> Option<Stamp> {
    let age = SystemTime::now().duration_since(found.modified().ok()?).ok()?;
    let times = [found.mtime(), found.mtime_nsec(), found.ctime(), found.ctime_nsec()];
    (age > SETTLED).then(|| (found.dev(), found.ino(), found.size(), times))
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::{Arc, Duration, RevocationFile, SystemTime};

    #[test]
    fn a_list_is_read_again_only_when_its_file_has_changed() {
        let path = std::env::temp_dir().join(format!("pyetcd-{}.crl", std::process::id()));
        let save = |content: &str, age: u64| {
            std::fs::write(&path, content).expect("the file is written");
            let file = File::options().write(true).open(&path).expect("it is there");
            file.set_modified(SystemTime::now() - Duration::from_secs(age)).expect("its time is ours to set");
        };
        save("no list", 60);
        let list = RevocationFile::open(path.to_str().expect("the name is text"));
        let first = list.now();
        assert!(Arc::ptr_eq(&first, &list.now()));
        save("no list either", 60);
        let second = list.now();
        assert!(!Arc::ptr_eq(&first, &second));
        assert!(Arc::ptr_eq(&second, &list.now()));
        save("just now", 0);
        let third = list.now();
        assert!(!Arc::ptr_eq(&third, &list.now()));
        std::fs::remove_file(&path).expect("it is there");
        let why = list.now().as_ref().as_ref().expect_err("there is no list").clone();
        assert!(why.ends_with("no such file or directory"), "{why}");
    }
}
