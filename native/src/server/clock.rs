//! The wire's clock.

/// tokio's clock is the system's, except where the fuzz targets pause it.
pub fn now() -> std::time::Instant {
    tokio::time::Instant::now().into_std()
}
