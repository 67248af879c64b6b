//! A lane's thread: one tokio runtime that does nothing but sockets, TLS and HTTP.

use std::cell::RefCell;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::{Builder, LocalOptions};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::accounting::limits::Limits;
use super::accounting::refusals::Refusals;
use super::accounting::seats::Seats;
use super::calls::Wire;
use super::calls::methods::Methods;
use super::handover::commands::Command;
use super::handover::ids::is_dialled;
use super::handover::lanes::Lane;
use super::handover::panics;
use super::incoming::accept;
use super::outgoing::dials::Dials;

/// Start the thread. It ends with a Shutdown command.
pub fn spawn(
    lanes: Arc<[Lane]>,
    lane: usize,
    limits: Limits,
    methods: Methods,
    refusals: Arc<Refusals>,
    seats: Arc<Seats>,
    streamed_paths: Vec<String>,
) -> std::io::Result<JoinHandle<()>> {
    // The queues hold a waker, and through it the runtime. A strong reference back would leak their descriptors.
    let parked = Arc::downgrade(&lanes[lane].queues);
    let mut builder = Builder::new_current_thread();
    builder.enable_all().on_thread_park(move || {
        if let Some(queues) = parked.upgrade() {
            queues.ring_if_news();
        }
    });
    std::thread::Builder::new().name("pyetcd-wire".into()).spawn(move || {
        let runtime = builder.build_local(LocalOptions::default()).expect("the kernel grants an epoll descriptor");
        let wire = Wire::new(lanes, lane, limits, methods, refusals, seats, streamed_paths);
        runtime.block_on(run(&wire));
        // This drops every connection, and with it every call. A name that is still being looked up is not waited for.
        runtime.shutdown_background();
        wire.queues.pump.take();
        wire.queues.ring_if_news();
    })
}

/// Carry out commands until the shutdown is over.
pub async fn run(wire: &Rc<Wire>) {
    tokio::task::spawn_local(wire.clone().end_late_calls());
    tokio::task::spawn_local(wire.clone().end_stalled_calls());
    let dials = Rc::<Dials>::default();
    let doors: RefCell<Vec<AbortHandle>> = RefCell::default();
    let close_doors = || doors.borrow_mut().drain(..).for_each(|door| door.abort());
    let mut grace: Option<Duration> = None;
    let work = poll_fn(|cx| {
        wire.queues.pump.register(cx.waker());
        wire.wake_waiting();
        for command in wire.queues.take_commands() {
            match run_call_command(wire, &dials, command) {
                None => {}
                Some(Command::Open(door)) => {
                    let task = tokio::task::spawn_local(accept::serve(wire.clone(), door));
                    doors.borrow_mut().push(task.abort_handle());
                }
                Some(Command::Adopt(arrival)) => accept::adopt(wire, *arrival),
                Some(Command::AskAllToReconnect) => wire.ask_all_to_reconnect(),
                Some(Command::StopAccepting) => close_doors(),
                Some(Command::SayGoodbye) => drop(tokio::task::spawn_local(wire.clone().settle())),
                Some(Command::Shutdown { grace: seconds }) => grace = Some(seconds),
                Some(_) => unreachable!("run_call_command() carries out every other command"),
            }
        }
        grace.map_or(Poll::Pending, Poll::Ready)
    });
    let grace = work.await;
    close_doors();
    wire.say_goodbye();
    dials.stop_all(wire);
    let emptied = poll_fn(|cx| {
        wire.queues.pump.register(cx.waker());
        for command in wire.queues.take_commands() {
            run_call_command(wire, &dials, command);
        }
        if wire.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    });
    // Connections that outlast the grace period are dropped.
    let _ = timeout(grace, emptied).await;
}

/// Pass a command to its served or dialled call. Commands for listeners, connections and shutdown are returned.
fn run_call_command(wire: &Rc<Wire>, dials: &Rc<Dials>, command: Command) -> Option<Command> {
    if let Command::Fanout { calls, body } = command {
        for call in calls {
            run_call_command(wire, dials, Command::Send { call, body: body.clone() });
        }
        return None;
    }
    let call = command.call();
    panics::contain(&wire.queues, || carry_out(wire, dials, command)).unwrap_or_else(|| {
        if is_dialled(call) {
            dials.abort(wire, call);
        } else {
            wire.abort(call);
        }
        None
    })
}

fn carry_out(wire: &Rc<Wire>, dials: &Rc<Dials>, command: Command) -> Option<Command> {
    match command {
        Command::Reply { call, body } => wire.reply(call, body),
        Command::ReplyInParts { call, bytes, backlog } => wire.reply_in_parts(call, bytes, backlog),
        Command::MessageInParts { call, bytes } => wire.message_in_parts(call, bytes),
        Command::Finish { call, code, .. } if is_dialled(call) => dials.finish(call, code),
        Command::Finish { call, code, message } => wire.finish(call, code, message),
        Command::Send { call, body } if is_dialled(call) => dials.send(call, body),
        Command::Send { call, body } => wire.send(call, body),
        Command::HttpReply { call, status, headers, body, end } => wire.http_reply(call, status, headers, body, end),
        Command::Consumed { call, bytes, kept } => wire.consumed(call, bytes, kept),
        Command::Dial(dial) => dials.begin(wire, *dial),
        Command::HangUp { call } if is_dialled(call) => dials.hang_up(call),
        Command::HangUp { call } => wire.hang_up(call),
        Command::AskToReconnect { call, age } => wire.ask_to_reconnect(call, age),
        other @ (Command::Fanout { .. }
        | Command::Open(_)
        | Command::Adopt(_)
        | Command::AskAllToReconnect
        | Command::StopAccepting
        | Command::SayGoodbye
        | Command::Shutdown { .. }) => return Some(other),
    }
    None
}
