//! Carries raw bytes between Python and a connection after an HTTP upgrade (status 101).

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http_body::Body as _;
use tokio::io::{AsyncRead, ReadBuf};

use crate::server::calls::Wire;
use crate::server::calls::connection::Connection;
use crate::server::calls::inflow::Source;
use crate::server::calls::outflow::OutBody;
use crate::server::transport::io::{Core, Io};

/// One read, at most.
const READ_BYTES: usize = 16 << 10;
/// Unwritten bytes beyond which nothing more is taken from the call.
const WRITE_BYTES_MAX: usize = 256 << 10;

/// The bytes that the client sends after its request.
struct UpgradedSource {
    head: Bytes,
    core: Rc<RefCell<Core>>,
}

impl Source for UpgradedSource {
    type Error = io::Error;

    fn poll_data(&mut self, cx: &mut Context<'_>) -> Poll<Option<io::Result<Bytes>>> {
        if !self.head.is_empty() {
            return Poll::Ready(Some(Ok(std::mem::take(&mut self.head))));
        }
        let mut space = BytesMut::zeroed(READ_BYTES);
        let mut buf = ReadBuf::new(&mut space);
        self.core.borrow_mut().begin_turn();
        ready!(Pin::new(&mut Io(self.core.clone())).poll_read(cx, &mut buf))?;
        let length = buf.filled().len();
        space.truncate(length);
        Poll::Ready((length > 0).then(|| Ok(space.freeze())))
    }
}

/// Carry bytes until the call is finished or the connection fails. `head` holds bytes already read past the request.
pub async fn serve(
    wire: &Rc<Wire>,
    core: &Rc<RefCell<Core>>,
    connection: &Rc<Connection>,
    call: u64,
    mut out: OutBody,
    head: Bytes,
) {
    wire.receive(call, UpgradedSource { head, core: core.clone() });
    poll_fn(|cx| {
        connection.wakes(cx.waker());
        if connection.hung_up.get() {
            return Poll::Ready(());
        }
        core.borrow_mut().begin_turn();
        loop {
            let mut core = core.borrow_mut();
            if core.flush(cx).is_err() {
                return Poll::Ready(());
            }
            connection.note_transfer(&core, true);
            if core.has_given_way() {
                wire.queues.ring_if_news();
            }
            if core.unwritten_bytes() >= WRITE_BYTES_MAX {
                return Poll::Pending;
            }
            match Pin::new(&mut out).poll_frame(cx) {
                Poll::Ready(Some(Ok(frame))) => core.out().extend_from_slice(&frame.into_data().unwrap_or_default()),
                Poll::Ready(_) if core.has_unwritten() => return Poll::Pending,
                Poll::Ready(_) => return Poll::Ready(()),
                Poll::Pending => return Poll::Pending,
            }
        }
    })
    .await;
}
