//! Socket operations that the engines share and that the standard library does not offer.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::sync::{Mutex, PoisonError};

const LISTEN_BACKLOG: i32 = 1024;

/// A socket address in the kernel's format, with its length.
#[derive(Clone, Copy)]
pub(super) struct RawAddress {
    storage: libc::sockaddr_storage,
    length: libc::socklen_t,
}

impl RawAddress {
    pub(super) fn new(address: SocketAddr) -> RawAddress {
        // SAFETY: sockaddr_storage is plain data for which all zeros is a valid value.
        let mut storage: libc::sockaddr_storage = unsafe { std::mem::zeroed() };
        let length = match address {
            SocketAddr::V4(v4) => {
                let raw = libc::sockaddr_in {
                    sin_family: libc::AF_INET as libc::sa_family_t,
                    sin_port: v4.port().to_be(),
                    sin_addr: libc::in_addr { s_addr: u32::from_ne_bytes(v4.ip().octets()) },
                    sin_zero: [0; 8],
                };
                // SAFETY: sockaddr_storage is large and aligned enough for every sockaddr.
                unsafe { (&raw mut storage).cast::<libc::sockaddr_in>().write(raw) };
                size_of::<libc::sockaddr_in>()
            }
            SocketAddr::V6(v6) => {
                let raw = libc::sockaddr_in6 {
                    sin6_family: libc::AF_INET6 as libc::sa_family_t,
                    sin6_port: v6.port().to_be(),
                    sin6_flowinfo: v6.flowinfo(),
                    sin6_addr: libc::in6_addr { s6_addr: v6.ip().octets() },
                    sin6_scope_id: v6.scope_id(),
                };
                // SAFETY: sockaddr_storage is large and aligned enough for every sockaddr.
                unsafe { (&raw mut storage).cast::<libc::sockaddr_in6>().write(raw) };
                size_of::<libc::sockaddr_in6>()
            }
        };
        RawAddress { storage, length: length as libc::socklen_t }
    }

    pub(super) fn as_ptr(&self) -> *const libc::sockaddr {
        (&raw const self.storage).cast()
    }

    pub(super) fn length(&self) -> libc::socklen_t {
        self.length
    }
}

fn family(address: SocketAddr) -> i32 {
    if address.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 }
}

pub(super) fn check(result: i32) -> io::Result<i32> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

fn set_option(socket: &OwnedFd, level: i32, name: i32, value: i32) -> io::Result<()> {
    // SAFETY: `value` outlives the call and its size is given.
    check(unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            level,
            name,
            (&raw const value).cast(),
            size_of::<i32>() as libc::socklen_t,
        )
    })
    .map(drop)
}

/// Creates a TCP socket in blocking mode, because io_uring arms its own poll only for sockets
/// without O_NONBLOCK.
pub(super) fn stream(address: SocketAddr) -> io::Result<OwnedFd> {
    // SAFETY: socket(2) takes no pointers; a non-negative result is a new descriptor nobody owns.
    let socket = unsafe {
        OwnedFd::from_raw_fd(check(libc::socket(
            family(address),
            libc::SOCK_STREAM | libc::SOCK_CLOEXEC,
            0,
        ))?)
    };
    set_no_delay(&socket)?;
    Ok(socket)
}

/// Sets SO_SNDBUF. The kernel doubles `bytes` to allow for its bookkeeping, and stops autotuning
/// the buffer.
pub(super) fn set_send_buffer(socket: &OwnedFd, bytes: usize) -> io::Result<()> {
    set_option(socket, libc::SOL_SOCKET, libc::SO_SNDBUF, i32::try_from(bytes).unwrap_or(i32::MAX))
}

/// Sets SO_RCVBUF, which the kernel treats as it does SO_SNDBUF.
pub(super) fn set_receive_buffer(socket: &OwnedFd, bytes: usize) -> io::Result<()> {
    set_option(socket, libc::SOL_SOCKET, libc::SO_RCVBUF, i32::try_from(bytes).unwrap_or(i32::MAX))
}

/// Turns Nagle's algorithm off, so that a small frame such as an acknowledgement is sent without
/// delay.
pub(super) fn set_no_delay(socket: &OwnedFd) -> io::Result<()> {
    set_option(socket, libc::IPPROTO_TCP, libc::TCP_NODELAY, 1)
}

/// Addresses that this process has listened on.
static OWN_ADDRESSES: Mutex<BTreeSet<SocketAddr>> = Mutex::new(BTreeSet::new());

/// Creates a listening socket whose address is shared with the other shards of this process. With
/// SO_REUSEPORT, the bind would also succeed on an address that another process of the same user
/// listens on, so the first socket sets that option only after it has bound.
pub(super) fn listener(address: SocketAddr) -> io::Result<(OwnedFd, SocketAddr)> {
    let mut own = OWN_ADDRESSES.lock().unwrap_or_else(PoisonError::into_inner);
    let (socket, bound) = listen(address, own.contains(&address))?;
    set_option(&socket, libc::SOL_SOCKET, libc::SO_REUSEPORT, 1)?;
    own.insert(bound);
    Ok((socket, bound))
}

fn listen(address: SocketAddr, is_shared: bool) -> io::Result<(OwnedFd, SocketAddr)> {
    let socket = stream(address)?;
    set_option(&socket, libc::SOL_SOCKET, libc::SO_REUSEADDR, 1)?;
    set_option(&socket, libc::SOL_SOCKET, libc::SO_REUSEPORT, is_shared.into())?;
    let raw = RawAddress::new(address);
    // SAFETY: `raw` outlives the call, and the length passed is that of its address.
    check(unsafe { libc::bind(socket.as_raw_fd(), raw.as_ptr(), raw.length()) })?;
    // SAFETY: listen(2) takes no pointers.
    check(unsafe { libc::listen(socket.as_raw_fd(), LISTEN_BACKLOG) })?;
    let listener = std::net::TcpListener::from(socket);
    let bound = listener.local_addr()?;
    Ok((OwnedFd::from(listener), bound))
}

/// Starts to connect. The socket becomes writable once [`take_error`] has the result.
pub(super) fn start_connect(socket: &OwnedFd, address: SocketAddr) -> io::Result<()> {
    rustix::io::ioctl_fionbio(socket, true)?;
    let raw = RawAddress::new(address);
    // SAFETY: `raw` outlives the call, and the length passed is that of its address.
    match check(unsafe { libc::connect(socket.as_raw_fd(), raw.as_ptr(), raw.length()) }) {
        Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => Err(error),
        _ => Ok(()),
    }
}

/// Returns and clears the socket's pending error.
pub(super) fn take_error(socket: &OwnedFd) -> io::Result<()> {
    let (mut errno, mut length) = (0_i32, size_of::<i32>() as libc::socklen_t);
    let (fd, value) = (socket.as_raw_fd(), (&raw mut errno).cast());
    // SAFETY: `errno` and `length` outlive the call, and `length` is the size of `errno`.
    check(unsafe {
        libc::getsockopt(fd, libc::SOL_SOCKET, libc::SO_ERROR, value, &raw mut length)
    })?;
    if errno == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(errno)) }
}

/// Shuts down both directions of the socket, which completes any receive in flight.
pub(super) fn shut_down(socket: &OwnedFd) {
    // SAFETY: shutdown(2) takes no pointers. Its failure (not connected) changes nothing.
    unsafe { libc::shutdown(socket.as_raw_fd(), libc::SHUT_RDWR) };
}

/// Sends `pieces` without blocking, and returns the number of bytes sent. `Ok(0)` means that the
/// socket's buffer is full.
pub(super) fn send_now(socket: &OwnedFd, pieces: &[io::IoSlice<'_>]) -> io::Result<usize> {
    // SAFETY: msghdr is plain data for which all zeros is a valid value.
    let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
    // IoSlice is guaranteed to have iovec's layout; sendmsg only reads through it.
    message.msg_iov = pieces.as_ptr().cast_mut().cast();
    message.msg_iovlen = pieces.len();
    loop {
        let (fd, flags) = (socket.as_raw_fd(), libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL);
        let sent = match pieces {
            // SAFETY: `piece` outlives the call, and the length passed is that of `piece`.
            [piece] => unsafe { libc::send(fd, piece.as_ptr().cast(), piece.len(), flags) },
            // SAFETY: `message` and the slices it points to outlive the call.
            _ => unsafe { libc::sendmsg(fd, &raw const message, flags) },
        };
        if let Ok(sent) = usize::try_from(sent) {
            return Ok(sent);
        }
        let error = io::Error::last_os_error();
        match error.kind() {
            io::ErrorKind::WouldBlock => return Ok(0),
            io::ErrorKind::Interrupted => {}
            _ => return Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_shared_between_shards_and_with_nobody_else() {
        let any = SocketAddr::from(([127, 0, 0, 102], 0));
        let (_foreign, taken) = listen(any, true).unwrap();
        assert_eq!(listener(taken).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        let (first, own) = listener(any).unwrap();
        let (second, _) = listener(own).unwrap();
        assert_eq!(listen(own, false).unwrap_err().kind(), io::ErrorKind::AddrInUse);
        let _clients = [(); 64].map(|()| std::net::TcpStream::connect(own).unwrap());
        for shard in [first, second].map(std::net::TcpListener::from) {
            shard.set_nonblocking(true).unwrap();
            shard.accept().expect("each shard gets connections");
        }
    }
}
