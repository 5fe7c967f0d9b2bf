//! Counts the bytes in this process's TCP send queues that are waiting for the network, and not for
//! the receiver.
//!
//! A slow receiver also leaves bytes in the sender's queue, but can be recognised because it closes
//! its receive window first.

use std::collections::BTreeMap;
use std::fs;
use std::os::fd::RawFd;

/// The size of `struct tcp_info` in 32-bit words, up to and including `tcpi_snd_wnd`, which Linux
/// 5.4 added.
const TCP_INFO_WORDS: usize = 58;
/// The receive window with which Linux opens a connection, in bytes.
const INITIAL_WINDOW_BYTES: u32 = 64 << 10;

#[derive(Debug, Default)]
pub(crate) struct SendQueues {
    /// The largest receive window, in bytes, that the peer of each socket has advertised so far.
    widest: BTreeMap<RawFd, u32>,
}

impl SendQueues {
    /// Returns the unacknowledged bytes of all sockets whose peer advertises at least half of its
    /// largest window. Returns `None` if no socket reports these values.
    pub(crate) fn transit_bytes(&mut self) -> Option<u64> {
        let entries = fs::read_dir("/proc/self/fd").ok()?.flatten();
        let descriptors = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        descriptors.filter_map(|socket| self.transit_bytes_of(socket)).reduce(u64::saturating_add)
    }

    fn transit_bytes_of(&mut self, socket: RawFd) -> Option<u64> {
        let (window, queued) = (peer_window(socket)?, queued_bytes(socket)?);
        let widest = self.widest.entry(socket).or_insert(INITIAL_WINDOW_BYTES);
        *widest = window.max(*widest);
        Some(if window >= *widest / 2 { queued } else { 0 })
    }
}

fn peer_window(socket: RawFd) -> Option<u32> {
    let mut info = [0_u32; TCP_INFO_WORDS];
    let mut length = size_of_val(&info) as libc::socklen_t;
    // SAFETY: the kernel writes at most `length` bytes. A descriptor that is closed or no TCP socket
    // gives an error.
    let status = unsafe {
        libc::getsockopt(
            socket,
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            info.as_mut_ptr().cast(),
            &mut length,
        )
    };
    (status == 0 && length as usize == size_of_val(&info)).then_some(info[TCP_INFO_WORDS - 1])
}

fn queued_bytes(socket: RawFd) -> Option<u64> {
    let mut bytes: libc::c_int = 0;
    // SAFETY: this request writes one `int` and changes nothing, whatever the descriptor is.
    let status = unsafe { libc::ioctl(socket, libc::TIOCOUTQ, &mut bytes) };
    u64::try_from(bytes).ok().filter(|_| status == 0)
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsRawFd;

    use super::*;

    #[test]
    fn bytes_that_wait_for_a_receiver_are_not_the_networks() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut sender = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let socket = sender.as_raw_fd();
        assert!(peer_window(socket) > Some(0));
        // The writes time out only after the receiver, which never reads, has closed its window.
        sender.set_write_timeout(Some(std::time::Duration::from_millis(300))).unwrap();
        while sender.write(&[0; 16 << 10]).is_ok() {}
        assert!(queued_bytes(socket) > Some(0));
        assert_eq!(SendQueues::default().transit_bytes_of(socket), Some(0));
    }
}
