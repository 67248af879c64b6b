//! What passes between the loop's thread and the lanes: events up, commands down, and the data that they carry.

pub mod backlog;
pub mod body;
pub mod commands;
pub mod ids;
pub mod lanes;
pub mod meta;
pub mod panics;
pub mod queues;
