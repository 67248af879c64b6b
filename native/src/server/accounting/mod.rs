//! Bounds and counts what clients take.

pub mod counts;
pub mod gate;
pub mod limits;
pub mod refusals;
pub mod seats;
pub mod usage;
