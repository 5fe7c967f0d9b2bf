//! Distributes accepted connections round robin among the event loops that listen on one address.
//!
//! The kernel picks a listener by a hash, which with few connections gives some event loops several
//! and others none. The lock here is taken only to accept a connection, never to serve one.

use std::net::SocketAddr;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};

use crate::runtime::engine::Waker;

/// All listeners of this process, in round-robin order. The first listener of an address gets that
/// address's next connection.
static QUEUE: Mutex<Vec<Member>> = Mutex::new(Vec::new());

struct Member {
    address: SocketAddr,
    socket: RawFd,
    sender: mpsc::Sender<OwnedFd>,
    waker: Waker,
}

fn queue() -> MutexGuard<'static, Vec<Member>> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An event loop's listening socket, which takes part in the round-robin distribution of accepted
/// connections until it is dropped.
pub(super) struct Listener {
    socket: OwnedFd,
    dealt: mpsc::Receiver<OwnedFd>,
}

impl Listener {
    /// Adds the listening `socket` to the queue. `waker` is called whenever another event loop has
    /// passed it a connection.
    pub(super) fn new(socket: OwnedFd, address: SocketAddr, waker: Waker) -> Listener {
        let (sender, dealt) = mpsc::channel();
        queue().push(Member { address, socket: socket.as_raw_fd(), sender, waker });
        Listener { socket, dealt }
    }

    pub(super) fn take_dealt(&self) -> Option<OwnedFd> {
        self.dealt.try_recv().ok()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        queue().retain(|member| member.socket != self.socket.as_raw_fd());
    }
}

/// Passes a `connection` that `listener` has accepted to the next event loop in the rotation.
/// Returns the connection if the caller should serve it itself.
pub(super) fn deal(listener: RawFd, connection: OwnedFd) -> Option<OwnedFd> {
    let mut queue = queue();
    let address =
        queue.iter().find(|member| member.socket == listener).map(|member| member.address);
    let Some(first) = queue.iter().position(|member| Some(member.address) == address) else {
        return Some(connection);
    };
    queue[first..].rotate_left(1);
    let member = &queue[queue.len() - 1];
    if member.socket == listener {
        return Some(connection);
    }
    let refused = member.sender.send(connection).err();
    member.waker.wake();
    refused.map(|error| error.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_listeners_of_an_address_take_turns_whichever_accepts() {
        let descriptor = || OwnedFd::from(tempfile::tempfile().unwrap());
        let waker = Waker::new().unwrap().with_state();
        let listen =
            |port| Listener::new(descriptor(), ([127, 0, 0, 1], port).into(), waker.clone());
        let [accepting, other_port, second, third] = [1, 2, 1, 1].map(listen);
        let kept = |count| {
            (0..count).filter_map(|_| deal(accepting.socket.as_raw_fd(), descriptor())).count()
        };
        let dealt = |listener: &Listener| std::iter::from_fn(|| listener.take_dealt()).count();
        assert_eq!([kept(6), dealt(&second), dealt(&third), dealt(&other_port)], [2, 2, 2, 0]);
        assert!(waker.end_sleep());
        drop(third);
        assert_eq!([kept(6), dealt(&second)], [3, 3]);
    }
}
