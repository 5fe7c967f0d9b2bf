//! Measures a lower bound on the cost of `acks=all`, with a leader and two followers that only
//! receive bytes, append them to the page cache and forward them.
//!
//! There is no protocol, checksum or index, and an acknowledgement is just the number of bytes
//! appended so far. The three are separate processes, because waking a real broker also switches
//! the address space.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::path::Path;
use std::time::Duration;

use serde::Serialize;

use crate::runtime::measure::clock;
use crate::runtime::measure::histogram::LatencyHistogram;

/// The most bytes that one read from a socket returns.
const READ_BYTES_MAX: usize = 1 << 20;
/// The number of requests that are kept in flight when the load has no fixed rate.
const WINDOW: usize = 32;
/// How long the client waits for an acknowledgement before it fails with a timeout.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The load that the client sends to the leader.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    /// The size of each request in bytes, which must be at least 1.
    pub(crate) request_bytes: usize,
    /// The requests per second. With `None`, the client keeps `WINDOW` requests in flight.
    pub(crate) rate: Option<u32>,
    pub(crate) duration: Duration,
}

/// The throughput, CPU cost and latency measured in one run.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Cost {
    requests: u64,
    requests_per_s: f64,
    /// The CPU time of the leader and both followers together, in microseconds per request.
    cpu_us_per_request: f64,
    /// The mean number of requests in one append, over all three logs. Absent if the kernel does
    /// not count a process's write calls.
    requests_per_append: Option<f64>,
    /// The median latency from a request's intended send time to its acknowledgement, in
    /// microseconds.
    p50_us: f64,
}

/// Runs `load` through a minimal leader and two followers, with their three logs in `directory`,
/// and returns the measured cost.
pub(crate) fn run(directory: &Path, load: Load) -> io::Result<Cost> {
    let log = |name: &str| File::create(directory.join(name));
    let mut buffer = vec![0; READ_BYTES_MAX];
    let (mut servers, mut followers) = (Vec::new(), Vec::new());
    for name in ["follower-1", "follower-2"] {
        let ((to_follower, to_leader), log) = (connection()?, log(name)?);
        servers.push(Server::fork(|| follow(&to_leader, &log, &mut buffer))?);
        followers.push(to_follower);
    }
    let ((to_leader, to_client), log) = (connection()?, log("leader")?);
    let peers = [&followers[0], &followers[1], &to_client];
    servers.push(Server::fork(|| lead(peers, &log, load.request_bytes as u64, &mut buffer))?);
    // Close this process's copies of the leader's sockets, so that its peers see the connections
    // close if the leader exits.
    drop((followers, to_client));

    let began = clock::now();
    let latency = produce(&to_leader, load)?;
    let elapsed = clock::now().since(began);
    let cpu_time: Duration = servers.iter().map(Server::cpu_time).sum::<io::Result<_>>()?;
    let requests = latency.count();
    let appends: Option<u64> = servers.iter().map(Server::appends).sum();
    Ok(Cost {
        requests,
        requests_per_s: requests as f64 / elapsed.as_secs_f64(),
        cpu_us_per_request: cpu_time.as_secs_f64() * 1e6 / requests as f64,
        requests_per_append: appends
            .map(|all| (servers.len() as u64 * requests) as f64 / all as f64),
        p50_us: latency.value_at_quantile(0.5).map_or(f64::NAN, |ns| ns as f64 / 1e3),
    })
}

pub(crate) fn connection() -> io::Result<(TcpStream, TcpStream)> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let near = TcpStream::connect(listener.local_addr()?)?;
    let (far, _) = listener.accept()?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    Ok((near, far))
}

fn follow(mut leader: &TcpStream, mut log: &File, buffer: &mut [u8]) -> io::Result<()> {
    let mut end = 0_u64;
    loop {
        let bytes = receive(leader, buffer)?;
        log.write_all(bytes)?;
        end += bytes.len() as u64;
        leader.write_all(&end.to_ne_bytes())?;
    }
}

/// Runs the leader's loop, which forwards and appends the client's bytes, and acknowledges the
/// requests that both followers have. `peers` holds the two followers, followed by the client.
fn lead(
    peers: [&TcpStream; 3],
    mut log: &File,
    request_bytes: u64,
    buffer: &mut [u8],
) -> io::Result<()> {
    let [mut first, mut second, mut client] = peers;
    let (mut ends, mut committed) = ([0; 2], 0);
    loop {
        let readable = wait_until_readable(peers, None)?;
        for follower in (0..2).filter(|follower| readable[*follower]) {
            ends[follower] = latest_acknowledgement(peers[follower])?;
        }
        let high_watermark = ends[0].min(ends[1]) / request_bytes * request_bytes;
        if high_watermark > committed {
            committed = high_watermark;
            client.write_all(&committed.to_ne_bytes())?;
        }
        if readable[2] {
            let bytes = receive(client, buffer)?;
            first.write_all(bytes)?;
            second.write_all(bytes)?;
            log.write_all(bytes)?;
        }
    }
}

/// Sends the load and waits for all acknowledgements.
fn produce(mut leader: &TcpStream, load: Load) -> io::Result<LatencyHistogram> {
    clock::use_finest_timers()?;
    let requests = vec![0xa5; WINDOW * load.request_bytes];
    let (mut latency, mut in_flight) = (LatencyHistogram::new(), VecDeque::new());
    let (began, mut sent) = (clock::now(), 0_u64);
    let end = began.plus(load.duration);
    loop {
        let now = clock::now();
        let due = match load.rate {
            Some(rate) => Some(began.plus(Duration::from_secs(sent) / rate)),
            None => (in_flight.len() < WINDOW).then_some(now),
        };
        let due = due.filter(|due| *due < end);
        if let Some(due) = due.filter(|due| *due <= now) {
            // Fill the window with one write, as the load generator does, so that this reference
            // and the brokers see the same batching.
            let count = if load.rate.is_some() { 1 } else { WINDOW - in_flight.len() };
            leader.write_all(&requests[..count * load.request_bytes])?;
            in_flight.extend(std::iter::repeat_n(due, count));
            sent += count as u64;
            if load.rate.is_none() || !sent.is_multiple_of(WINDOW as u64) {
                continue;
            }
        } else if due.is_none() && in_flight.is_empty() {
            return Ok(latency);
        }
        let timeout = due.map_or(SILENCE_MAX, |due| due.since(now));
        if wait_until_readable([leader], Some(timeout))? == [true] {
            let acknowledged = latest_acknowledgement(leader)? / load.request_bytes as u64;
            let (now, unacknowledged) = (clock::now(), (sent - acknowledged) as usize);
            for due in in_flight.drain(..in_flight.len() - unacknowledged) {
                latency.record(now.since(due));
            }
        } else if due.is_none() {
            return Err(io::ErrorKind::TimedOut.into());
        }
    }
}

fn receive<'a>(mut from: &TcpStream, buffer: &'a mut [u8]) -> io::Result<&'a [u8]> {
    match from.read(buffer)? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        length => Ok(&buffer[..length]),
    }
}

fn latest_acknowledgement(mut from: &TcpStream) -> io::Result<u64> {
    let mut words = [[0_u8; 8]; 64];
    let length = receive(from, words.as_flattened_mut())?.len();
    from.read_exact(&mut words.as_flattened_mut()[length..length.next_multiple_of(8)])?;
    Ok(u64::from_ne_bytes(words[(length - 1) / 8]))
}

fn wait_until_readable<const N: usize>(
    sockets: [&TcpStream; N],
    timeout: Option<Duration>,
) -> io::Result<[bool; N]> {
    let mut polls = sockets.map(|socket| libc::pollfd {
        fd: socket.as_raw_fd(),
        events: libc::POLLIN,
        revents: 0,
    });
    let timeout = timeout.map(|timeout| libc::timespec {
        tv_sec: timeout.as_secs() as libc::time_t,
        tv_nsec: timeout.subsec_nanos().into(),
    });
    let timeout = timeout.as_ref().map_or(std::ptr::null(), std::ptr::from_ref);
    // SAFETY: `polls` has N entries, and it and the timeout outlive the call.
    if unsafe { libc::ppoll(polls.as_mut_ptr(), N as libc::nfds_t, timeout, std::ptr::null()) } < 0
    {
        return Err(io::Error::last_os_error());
    }
    Ok(polls.map(|poll| poll.revents != 0))
}

/// A forked leader or follower process, which is killed on drop.
struct Server(libc::pid_t);

impl Server {
    /// Forks a child that runs `serve`. As the parent may have other threads, `serve` must neither
    /// allocate nor take a lock.
    fn fork(serve: impl FnOnce() -> io::Result<()>) -> io::Result<Server> {
        // SAFETY: the child makes only async-signal-safe calls, on memory allocated before.
        match unsafe { libc::fork() } {
            -1 => Err(io::Error::last_os_error()),
            0 => {
                // SAFETY: this option takes no pointer; the child then dies with its parent.
                unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
                let status = i32::from(serve().is_err());
                // SAFETY: ends the process without running anything of the parent's.
                unsafe { libc::_exit(status) }
            }
            process => Ok(Server(process)),
        }
    }

    /// Returns the number of appends, which is the process's count of write(2) calls. Sockets are
    /// written with send(2), which the count excludes.
    fn appends(&self) -> Option<u64> {
        let counts = std::fs::read_to_string(format!("/proc/{}/io", self.0)).ok()?;
        counts.lines().find_map(|line| line.strip_prefix("syscw: "))?.parse().ok()
    }

    fn cpu_time(&self) -> io::Result<Duration> {
        let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
        // SAFETY: `clock` and `time` are writable and outlive the calls.
        let is_read = unsafe {
            libc::clock_getcpuclockid(self.0, &raw mut clock) == 0
                && libc::clock_gettime(clock, &raw mut time) == 0
        };
        let time = is_read.then(|| Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec as u32));
        time.ok_or_else(|| io::Error::other("the CPU time of a relay process cannot be read"))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // SAFETY: the process is this one's own child and not reaped yet, so the id is its.
        unsafe {
            libc::kill(self.0, libc::SIGKILL);
            libc::waitpid(self.0, std::ptr::null_mut(), 0);
        }
    }
}
