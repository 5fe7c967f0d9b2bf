//! Lets another thread wake a sleeping shard (an event-loop thread), by making a file descriptor
//! readable.
//!
//! An engine's waker also has an atomic state, so that only the first wake of a sleeping shard
//! makes a system call. No wake is lost, because every access to the state is an acquire-release
//! read-modify-write: those are totally ordered, and each sees what was done before the earlier
//! ones.
//!
//! A wake sets the state to `NOTIFIED`. Only the shard clears that, and it then delivers
//! `Event::Woken`. If the wake precedes [`Waker::prepare_sleep`], the shard does not sleep. If the
//! wake comes later, it or an earlier wake finds `SLEEPING` and writes to the descriptor that the
//! shard waits for.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

const AWAKE: u8 = 0;
const SLEEPING: u8 = 1;
const NOTIFIED: u8 = 2;

/// Wakes a sleeping event loop from any thread. Cloning it gives another handle to the same event
/// loop.
#[derive(Clone, Debug)]
pub struct Waker {
    signal: Arc<OwnedFd>,
    /// Keeps the read side of a socket open, so that a late wake never meets a closed peer.
    _peer: Option<Arc<OwnedFd>>,
    /// Whether the event loop is `AWAKE`, `SLEEPING`, or has been `NOTIFIED` of a wake. If this is
    /// `None`, every wake writes to the descriptor `signal`.
    state: Option<Arc<AtomicU8>>,
}

impl Waker {
    /// Creates a waker on an eventfd, which becomes readable when [`Waker::wake`] is called.
    pub fn new() -> io::Result<Waker> {
        // SAFETY: eventfd(2) takes no pointers; its result is checked before it is owned.
        let fd = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) };
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        // SAFETY: `fd` is a new descriptor that nobody else owns.
        let signal = unsafe { OwnedFd::from_raw_fd(fd) };
        Ok(Waker { signal: Arc::new(signal), _peer: None, state: None })
    }

    /// Creates a waker on a socket pair, for engines that can watch only sockets. Each wake sends
    /// eight bytes to the returned stream, or fewer if its buffer is full.
    #[cfg_attr(not(feature = "glommio"), allow(dead_code, reason = "only glommio needs it"))]
    pub(super) fn over_socket() -> io::Result<(Waker, UnixStream)> {
        let (signal, watched) = UnixStream::pair()?;
        signal.set_nonblocking(true)?;
        let peer = Some(Arc::new(OwnedFd::from(watched.try_clone()?)));
        Ok((Waker { signal: Arc::new(OwnedFd::from(signal)), _peer: peer, state: None }, watched))
    }

    /// Adds the atomic state that saves redundant system calls. The state starts as `AWAKE`.
    pub(super) fn with_state(self) -> Waker {
        Waker { state: Some(Arc::new(AtomicU8::new(AWAKE))), ..self }
    }

    /// Announces that the shard is about to sleep. Returns false if it must not, because a wake is
    /// pending.
    pub(super) fn prepare_sleep(&self) -> bool {
        self.state.as_ref().is_none_or(|state| {
            state.compare_exchange(AWAKE, SLEEPING, Ordering::AcqRel, Ordering::Acquire).is_ok()
        })
    }

    /// Announces that the shard is running again. Clears the pending wake, and returns whether
    /// there was one.
    pub(super) fn end_sleep(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.swap(AWAKE, Ordering::AcqRel) == NOTIFIED)
    }

    /// Clears the pending wake, and makes the next one write to the descriptor even if the shard is
    /// not asleep.
    #[cfg_attr(not(feature = "glommio"), allow(dead_code, reason = "only glommio needs it"))]
    pub(super) fn rearm(&self) {
        if let Some(state) = &self.state {
            state.swap(SLEEPING, Ordering::AcqRel);
        }
    }

    /// Wakes the shard, without blocking. Several calls before the shard notices them are merged
    /// into one wake-up.
    pub fn wake(&self) {
        if let Some(state) = &self.state
            && state.swap(NOTIFIED, Ordering::AcqRel) != SLEEPING
        {
            return;
        }
        let one = 1_u64.to_ne_bytes();
        // The only possible failure is EAGAIN, which means that other wakes are still pending.
        //
        // SAFETY: `one` outlives the call, and the length passed is that of `one`.
        unsafe { libc::write(self.signal.as_raw_fd(), one.as_ptr().cast(), one.len()) };
    }

    /// Takes the pending wakes of an eventfd, so that it is not readable until the next one.
    pub fn drain(&self) {
        let mut count = [0_u8; 8];
        // SAFETY: `count` outlives the call and has the eight bytes an eventfd gives.
        unsafe { libc::read(self.signal.as_raw_fd(), count.as_mut_ptr().cast(), count.len()) };
    }
}

impl AsFd for Waker {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.signal.as_fd()
    }
}

impl AsRawFd for Waker {
    fn as_raw_fd(&self) -> RawFd {
        self.signal.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    fn is_readable(waker: &Waker) -> bool {
        let mut poll = libc::pollfd { fd: waker.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        // SAFETY: `poll` outlives the call and its count is one.
        unsafe { libc::poll(&raw mut poll, 1, 0) == 1 }
    }

    #[test]
    fn wakes_add_up_until_drained() {
        let waker = Waker::new().unwrap();
        assert!(!is_readable(&waker));
        waker.wake();
        waker.clone().wake();
        assert!(is_readable(&waker));
        waker.drain();
        assert!(!is_readable(&waker));
    }

    /// Returns the number of writes to the waker's eventfd since the last call.
    fn writes(waker: &Waker) -> u64 {
        let mut count = [0; 8];
        let _ = std::fs::File::from(waker.signal.try_clone().unwrap()).read_exact(&mut count);
        u64::from_ne_bytes(count)
    }

    #[test]
    fn only_the_first_wake_of_a_sleeping_shard_is_a_system_call() {
        let waker = Waker::new().unwrap().with_state();
        waker.wake();
        assert_eq!(writes(&waker), 0, "the shard is awake");
        assert!(!waker.prepare_sleep());
        assert!(waker.end_sleep());
        assert!(waker.prepare_sleep());
        (0..100).for_each(|_| waker.clone().wake());
        assert_eq!(writes(&waker), 1);
        assert!(waker.end_sleep());
        assert!(waker.prepare_sleep());
        assert!(!waker.end_sleep());
    }

    #[test]
    fn waking_over_a_socket_neither_blocks_when_full_nor_fails_when_late() {
        let (waker, mut watched) = Waker::over_socket().unwrap();
        (0..100_000).for_each(|_| waker.wake());
        let mut some = [0_u8; 8];
        watched.read_exact(&mut some).unwrap();
        assert_eq!(some, 1_u64.to_ne_bytes());
        drop(watched);
        waker.wake();
    }
}
