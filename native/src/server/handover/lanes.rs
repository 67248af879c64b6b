//! Spreads a server's connections over several threads, so that the wire does not limit a member.
//!
//! The kernel's work for sockets costs as much per request as Python's work for a read. A lane is one thread with its
//! own queues, counts and calls. Rules that hold here:
//! * The first lane listens, dials, and serves the first `FIRST_LANE_CONNECTIONS` connections. A further connection
//!   goes to the lane that has the fewest, and stays there.
//! * A call's ID names its lane. So the events and commands of one connection keep their order.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use pyo3::prelude::*;

use super::commands::Command;
use super::ids::lane_of;
use super::queues::Queues;
use crate::server::accounting::counts::Counts;

/// Few connections carry large batches, for which one thread is enough and needs fewer wake-ups.
const FIRST_LANE_CONNECTIONS: usize = 8;

/// The cores that this process may use, by its affinity and its cgroup's quota. 1 if the system does not tell.
#[pyfunction]
pub fn usable_cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

pub struct Lane {
    pub queues: Arc<Queues>,
    pub counts: Arc<Counts>,
    /// Each connection holds a clone, from the moment it is accepted.
    pub occupancy: Arc<()>,
}

impl Lane {
    pub fn new(queues: Queues, counts: Counts) -> Self {
        Self { queues: Arc::new(queues), counts: Arc::new(counts), occupancy: Arc::default() }
    }

    fn occupants(&self) -> usize {
        Arc::strong_count(&self.occupancy) - 1
    }
}

/// The number of the lane that is to serve a new connection.
pub fn choose(lanes: &[Lane]) -> usize {
    if lanes[0].occupants() < FIRST_LANE_CONNECTIONS {
        return 0;
    }
    (0..lanes.len()).min_by_key(|number| lanes[*number].occupants()).unwrap_or_default()
}

/// The loop thread's side of all lanes.
pub struct Lanes {
    pub all: Arc<[Lane]>,
    drains: AtomicUsize,
    threads: Mutex<Vec<JoinHandle<()>>>,
}

impl Lanes {
    /// Start a thread for each lane with `spawn`.
    pub fn start(
        all: Arc<[Lane]>,
        spawn: impl Fn(Arc<[Lane]>, usize) -> std::io::Result<JoinHandle<()>>,
    ) -> std::io::Result<Self> {
        let mut lanes = Self { all, drains: AtomicUsize::new(0), threads: Mutex::default() };
        for number in 0..lanes.all.len() {
            let thread = spawn(lanes.all.clone(), number).inspect_err(|_| lanes.stop(Duration::ZERO))?;
            lanes.threads.get_mut().expect("nobody has locked it yet").push(thread);
        }
        Ok(lanes)
    }

    pub fn queues(&self) -> impl Iterator<Item = &Queues> {
        self.all.iter().map(|lane| &*lane.queues)
    }

    pub fn counts(&self) -> Vec<&Counts> {
        self.all.iter().map(|lane| &*lane.counts).collect()
    }

    /// All queues, beginning with another one each time, so that a busy lane cannot starve the others.
    pub fn queues_in_turn(&self) -> impl Iterator<Item = &Queues> {
        let first = self.drains.fetch_add(1, Ordering::Relaxed) % self.all.len();
        self.queues().skip(first).chain(self.queues().take(first))
    }

    pub fn command(&self, command: Command) {
        self.all[lane_of(command.call())].queues.command(command);
    }

    /// Hand each lane its commands as one batch.
    pub fn command_many(&self, commands: Vec<Command>) {
        if commands.iter().all(|command| lane_of(command.call()) == 0) {
            return self.all[0].queues.command_many(commands);
        }
        let batches = self.split(commands, Command::call);
        self.queues().zip(batches).for_each(|(queues, batch)| queues.command_many(batch));
    }

    /// Group items by the lane of their call.
    pub fn split<T>(&self, items: Vec<T>, call_of: impl Fn(&T) -> u64) -> Vec<Vec<T>> {
        let mut groups: Vec<Vec<T>> = self.all.iter().map(|_| Vec::new()).collect();
        for item in items {
            groups[lane_of(call_of(&item))].push(item);
        }
        groups
    }

    /// Shut all lanes down side by side, and wait for their threads.
    pub fn stop(&self, grace: Duration) {
        let threads = std::mem::take(&mut *self.threads.lock().expect("nobody panics while holding the handles"));
        if threads.is_empty() {
            return;
        }
        self.queues().for_each(|queues| queues.command(Command::Shutdown { grace }));
        self.queues().for_each(Queues::release);
        for thread in threads {
            // A panic of the wire's thread has been printed; there is nothing left to stop.
            let _ = thread.join();
        }
        // This closes connections that were handed to a lane after it had ended.
        self.queues().for_each(|queues| drop(queues.take_commands()));
    }
}
