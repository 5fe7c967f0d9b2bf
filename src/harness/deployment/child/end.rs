//! Explains how a child process ended and what to do about it.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use super::{ChildError, keep};
use crate::harness::machine::OomKills;

/// The exit status with which ssh reports an error of its own, as opposed to the remote command's.
const SSH_FAILED: i32 = 255;
/// The exit status with which a remote node's supervisor reports that SIGKILL ended the node.
const KEPT_NODE_KILLED: i32 = 128 + libc::SIGKILL;

/// Why a child's process ended, as far as the harness acts on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    /// A remote node ended only because its ssh connection did.
    ConnectionLost,
    /// Another process or the kernel sent SIGKILL.
    KilledFromOutside,
    /// The process exited, crashed, or was killed by the harness.
    Other,
}

impl Ending {
    /// Classifies the exit of a local process that the harness did not kill.
    pub(super) fn of_local(status: ExitStatus) -> Ending {
        match status.signal() {
            Some(libc::SIGKILL) => Ending::KilledFromOutside,
            _ => Ending::Other,
        }
    }

    /// Classifies the exit of a remote node's `ssh` process, whose standard error ended with
    /// `said`. The remote supervisor turns its node's death by a signal into an exit status, so a
    /// signal in `status` hit ssh itself.
    pub(super) fn of_remote(status: ExitStatus, said: &str) -> Ending {
        match status.code() {
            None | Some(SSH_FAILED) => Ending::ConnectionLost,
            _ if said.ends_with(keep::LOST) => Ending::ConnectionLost,
            Some(KEPT_NODE_KILLED) => Ending::KilledFromOutside,
            Some(_) => Ending::Other,
        }
    }
}

impl ChildError {
    /// Returns why the child ended, if this error reports its exit.
    pub(crate) fn ending(&self) -> Option<Ending> {
        match self {
            ChildError::Ended { ending, .. } => Some(*ending),
            _ => None,
        }
    }
}

/// Explains the exit of a node on `host`, given `how`, the explanation for its `ssh` process.
pub(super) fn explain_remote(host: &str, ending: Ending, how: &str) -> String {
    match ending {
        Ending::ConnectionLost => format!(
            "lost the connection to its host {host} and was stopped; check the network and sshd \
             (ssh {how})"
        ),
        Ending::KilledFromOutside | Ending::Other => format!("on {host} {how}"),
    }
}

/// Explains a child's exit `status`. `was_killed` says whether this process sent SIGKILL. `before`
/// and `after` count the OOM kills before the child started and after it exited.
pub(super) fn explain(
    status: ExitStatus,
    was_killed: bool,
    before: OomKills,
    after: OomKills,
) -> String {
    let Some(number) = status.signal() else { return format!("ended with {status}") };
    let name = match signal_hook::low_level::signal_name(number) {
        Some(name) => name.to_owned(),
        None => format!("signal {number}"),
    };
    let why = match number {
        libc::SIGKILL if was_killed => return format!("was killed ({name})"),
        libc::SIGKILL => killed_from_outside(before, after),
        libc::SIGXFSZ => {
            "a file reached the size limit \
             (RLIMIT_FSIZE: raise it with `ulimit -f unlimited` or LimitFSIZE)"
        }
        libc::SIGXCPU => {
            "it reached its CPU time limit \
             (RLIMIT_CPU: raise it with `ulimit -t unlimited` or LimitCPU)"
        }
        libc::SIGBUS => "a memory-mapped file became inaccessible; the disk may be full or failing",
        libc::SIGSEGV | libc::SIGILL | libc::SIGABRT | libc::SIGFPE | libc::SIGSYS => {
            "it crashed; the cause is a bug, a preloaded library or a seccomp filter"
        }
        _ => "the signal came from another process",
    };
    format!("was ended by {name}: {why}")
}

fn killed_from_outside(before: OomKills, after: OomKills) -> &'static str {
    if after.in_group > before.in_group {
        "the OOM killer ran in this cgroup; raise its limit (memory.max, or `docker run --memory`)"
    } else if after.on_host > before.on_host {
        "the host recorded an OOM kill, most likely of this process; free memory or use fewer \
         partitions"
    } else {
        "killed by another process; no OOM kill recorded"
    }
}
