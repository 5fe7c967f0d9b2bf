//! The peer processes against which loopback round trips are measured.
//!
//! A peer is a forked process and not a thread, because brokers are processes too, and waking one
//! includes a switch of address space. A peer only calls read(2) and write(2).

use std::io;
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;

/// A forked process that answers every request on one connection. It is killed when this value is
/// dropped.
pub(super) struct Peer {
    process: libc::pid_t,
    /// The loopback connection to the peer.
    pub(super) connection: TcpStream,
}

impl Peer {
    /// Starts a peer that responds with `answer_bytes` bytes each time that it has received
    /// `request_bytes` bytes.
    pub(super) fn start(request_bytes: usize, answer_bytes: usize) -> io::Result<Peer> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let connection = TcpStream::connect(listener.local_addr()?)?;
        let (theirs, _) = listener.accept()?;
        connection.set_nodelay(true)?;
        theirs.set_nodelay(true)?;
        let mut buffer = vec![0; request_bytes.max(answer_bytes)];
        // SAFETY: the child makes only async-signal-safe calls, on memory allocated before, and
        // ends in _exit; no lock another thread may have held is touched.
        match unsafe { libc::fork() } {
            -1 => Err(io::Error::last_os_error()),
            0 => answer_forever(theirs.as_raw_fd(), request_bytes, answer_bytes, &mut buffer),
            process => Ok(Peer { process, connection }),
        }
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        // SAFETY: the process is an unreaped child of this one, so its id cannot have been reused.
        unsafe {
            libc::kill(self.process, libc::SIGKILL);
            libc::waitpid(self.process, std::ptr::null_mut(), 0);
        }
    }
}

/// The peer process's main loop.
fn answer_forever(fd: i32, request_bytes: usize, answer_bytes: usize, buffer: &mut [u8]) -> ! {
    // SAFETY: prctl with this option takes no pointer; the peer then dies with its parent.
    unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
    loop {
        let mut received = 0;
        while received < request_bytes {
            // SAFETY: the buffer holds at least `request_bytes`.
            let count = unsafe {
                libc::read(fd, buffer.as_mut_ptr().add(received).cast(), request_bytes - received)
            };
            if count <= 0 {
                // SAFETY: ends the process without running anything of the parent's.
                unsafe { libc::_exit(0) };
            }
            received += count as usize;
        }
        // SAFETY: the buffer holds at least `answer_bytes`. A short write is memory-safe too; it
        // only leaves the requester waiting for the missing bytes.
        unsafe { libc::write(fd, buffer.as_ptr().cast(), answer_bytes) };
    }
}
