//! Keeps a broker's session with the controller alive while its disk is slow, and lets the session
//! expire while the disk is hung.
//!
//! Kafka sends heartbeats from a dedicated thread, so a wait for write-back delays a broker's
//! records but does not get it fenced. Here the event loop sends the heartbeats, so a separate
//! thread repeats the last one while a write blocks the loop. That thread also monitors the disk.
//! While the disk is hung, neither the thread nor the event loop sends a heartbeat, so the broker
//! is fenced and loses its partitions.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use bytes::Bytes;

use super::CONTROLLER_SILENCE_MAX;
use super::disk_monitor::DiskMonitor;
use crate::cluster::node::logging;
use crate::kafka::types::MonotonicTime;
use crate::runtime::measure::storage::StorageCounters;
use crate::runtime::measure::{clock, threads};

#[derive(Clone)]
struct Heartbeat {
    controller: SocketAddr,
    frame: Bytes,
    sent: MonotonicTime,
}

pub(super) struct HeartbeatRepeater {
    interval: Duration,
    last: Mutex<Option<Heartbeat>>,
    is_writing: AtomicBool,
    is_drive_hung: AtomicBool,
}

impl HeartbeatRepeater {
    pub(super) fn new(interval: Duration) -> HeartbeatRepeater {
        HeartbeatRepeater {
            interval,
            last: Mutex::new(None),
            is_writing: AtomicBool::new(false),
            is_drive_hung: AtomicBool::new(false),
        }
    }

    /// Starts the thread that repeats heartbeats. The thread ends once the returned `Arc` and its
    /// clones are dropped.
    pub(super) fn start(self, mut monitor: DiskMonitor) -> io::Result<Arc<HeartbeatRepeater>> {
        let repeater = Arc::new(self);
        let shared = Arc::downgrade(&repeater);
        threads::start("heartbeats", move || {
            while let Some(repeater) = shared.upgrade() {
                let hang = monitor.observe(repeater.interval);
                repeater.set_drive_hung(hang.map(|hang| monitor.describe(hang)));
                if let Some(heartbeat) = repeater.overdue(clock::now()).filter(|_| hang.is_none()) {
                    // Errors are ignored, because the event loop handles a failed controller.
                    let _ = heartbeat.send();
                }
                thread::sleep(repeater.interval);
            }
        })?;
        Ok(repeater)
    }

    pub(super) fn set_last(&self, heartbeat: Option<(SocketAddr, Bytes)>, sent: MonotonicTime) {
        *self.last() = heartbeat.map(|(controller, frame)| Heartbeat { controller, frame, sent });
    }

    pub(super) fn set_writing(&self, is_writing: bool) {
        self.is_writing.store(is_writing, Ordering::Relaxed);
    }

    pub(super) fn is_drive_hung(&self) -> bool {
        self.is_drive_hung.load(Ordering::Relaxed)
    }

    /// Records whether the disk is hung (`reason` is `Some`), and logs any change. The flag is set
    /// before logging, because standard error may go to a file on the hung disk.
    fn set_drive_hung(&self, reason: Option<String>) {
        match (self.is_drive_hung.swap(reason.is_some(), Ordering::Relaxed), reason) {
            (false, Some(reason)) => {
                StorageCounters::global().count_disk_hang();
                logging::warn(reason);
            }
            (true, None) => logging::info(format_args!("drive: writes finish again")),
            _ => {}
        }
    }

    fn last(&self) -> MutexGuard<'_, Option<Heartbeat>> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn overdue(&self, now: MonotonicTime) -> Option<Heartbeat> {
        if !self.is_writing.load(Ordering::Relaxed) {
            return None;
        }
        self.last().clone().filter(|last| now.since(last.sent) >= self.interval)
    }
}

impl Heartbeat {
    /// Sends the heartbeat on a new connection. Waits for the first bytes of the response, because
    /// closing the connection earlier may cancel the request.
    fn send(&self) -> io::Result<()> {
        let mut stream = TcpStream::connect_timeout(&self.controller, CONTROLLER_SILENCE_MAX)?;
        stream.set_read_timeout(Some(CONTROLLER_SILENCE_MAX))?;
        let length = (self.frame.len() as u32).to_be_bytes();
        stream.write_all(&[&length[..], &self.frame].concat())?;
        stream.read(&mut [0; 256]).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;
    use crate::config::node::BrokerConfig;

    #[test]
    fn only_a_blocked_loop_has_its_heartbeat_repeated() {
        let repeater = HeartbeatRepeater::new(Duration::from_secs(2));
        let is_overdue = |seconds| {
            repeater.overdue(MonotonicTime::ZERO.plus(Duration::from_secs(seconds))).is_some()
        };
        repeater
            .set_last(Some(("127.0.0.1:1".parse().unwrap(), Bytes::new())), MonotonicTime::ZERO);
        assert!(!is_overdue(5));
        repeater.set_writing(true);
        assert_eq!([1, 5].map(is_overdue), [false, true]);
        repeater.set_last(None, MonotonicTime::ZERO);
        assert!(!is_overdue(5));
    }

    #[test]
    fn the_controller_gets_the_same_frame_again_and_again() {
        let controller = TcpListener::bind("127.0.0.1:0").unwrap();
        let repeater = HeartbeatRepeater::new(Duration::from_millis(1))
            .start(DiskMonitor::new(&BrokerConfig::plain(), Arc::default(), None))
            .unwrap();
        repeater
            .set_last(Some((controller.local_addr().unwrap(), Bytes::from("beat"))), clock::now());
        repeater.set_writing(true);
        for connection in controller.incoming().take(2) {
            let mut frame = [0; 8];
            connection.unwrap().read_exact(&mut frame).unwrap();
            assert_eq!(&frame, b"\0\0\0\x04beat");
        }
    }
}
