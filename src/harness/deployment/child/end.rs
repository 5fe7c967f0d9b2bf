//! Explains how a child process ended and what to do about it.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;

use super::{ChildError, keep};
use crate::harness::machine::OomKills;

const LOST: &str = "lost the connection to its host";
const ENDED_BY: &str = "was ended by";
/// The exit status with which ssh reports an error of its own, as opposed to the remote command's.
const SSH_FAILED: i32 = 255;

impl ChildError {
    /// Whether a remote node ended only because its ssh connection did.
    pub(crate) fn is_connection_lost(&self) -> bool {
        matches!(self, ChildError::Ended { how, .. } if how.starts_with(LOST))
    }

    /// Whether `complaint`, a warning about a node's exit, says that another process or the kernel
    /// killed the node.
    pub(crate) fn tells_of_kill(complaint: &str) -> bool {
        complaint.contains(&format!("{ENDED_BY} SIGKILL")) && !complaint.contains(LOST)
    }
}

/// Explains the exit of a node on `host`, given `how`, the explanation for its `ssh` process. The
/// remote supervisor turns its node's death by a signal into an exit status, so a signal in
/// `status` hit ssh itself.
pub(super) fn explain_remote(host: &str, status: ExitStatus, how: &str, said: &str) -> String {
    match status.code().is_none_or(|code| code == SSH_FAILED) || said.ends_with(keep::LOST) {
        true => format!("{LOST} {host} and was stopped; check the network and sshd (ssh {how})"),
        false => format!("on {host} {how}"),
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
    format!("{ENDED_BY} {name}: {why}")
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
