//! Checks whether io_uring can be used, and which ring setup flags this kernel accepts.

use std::io;
use std::time::{Duration, Instant};

use io_uring::IoUring;
use serde_json::{Value, json};

use super::limits::{Limit, LimitFacts};
use super::text;

/// The number of submission queue entries of a trial ring, which equals that of the engines' rings.
const TRIAL_ENTRIES: u32 = 256;
/// The locked memory that the kernel charges for one ring of `TRIAL_ENTRIES` entries, in KiB. It
/// covers 64 bytes for each submission entry, 16 bytes for each of twice as many completion
/// entries, the index array, and rounding to whole pages.
const RING_KIBIBYTES: usize = 32;
/// How long to wait for the kernel to release the locked memory of a closed ring, which it does in
/// the background.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);
const RELEASE_POLL: Duration = Duration::from_millis(20);
/// The lowest `RLIMIT_MEMLOCK` with which glommio starts, in KiB.
const GLOMMIO_KIBIBYTES: u64 = 512;

/// The io_uring setup flags that this kernel accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UringFacts {
    /// Whether the kernel accepts `IORING_SETUP_COOP_TASKRUN` (Linux 5.19).
    pub coop_taskrun: bool,
    /// Whether the kernel accepts `IORING_SETUP_SINGLE_ISSUER` (Linux 6.0).
    pub single_issuer: bool,
    /// Whether the kernel accepts `IORING_SETUP_DEFER_TASKRUN`, which needs `single_issuer` (Linux
    /// 6.1).
    pub defer_taskrun: bool,
}

/// Why no ring could be set up.
#[derive(Debug, thiserror::Error)]
pub enum UringUnavailable {
    /// A sysctl, a seccomp filter or a security module forbids io_uring (EPERM or EACCES).
    #[error(
        "io_uring is forbidden here {}, or use engine epoll; see docs/guides/troubleshooting.md",
        cause_and_remedy(sysctl, source)
    )]
    Forbidden {
        /// The value of `kernel.io_uring_disabled`, or `unknown`.
        sysctl: String,
        /// The error from io_uring_setup.
        #[source]
        source: io::Error,
    },
    /// The kernel has no io_uring, or one without a required feature, or a seccomp filter hides it.
    #[error(
        "io_uring is missing or too old here (kernel {release}): use Linux 5.11 or later with a \
         seccomp profile that allows it, or engine epoll; see docs/guides/troubleshooting.md"
    )]
    Missing {
        /// The kernel's release, or `unknown`.
        release: String,
        /// The error from io_uring_setup.
        #[source]
        source: io::Error,
    },
    /// The rings do not fit into the user's limit on locked memory (ENOMEM).
    #[error(
        "io_uring_setup found no memory for {rings} rings: locked memory (RLIMIT_MEMLOCK) is \
         limited to {limit} bytes for all processes of this user, {} KiB are needed: raise it with \
         `ulimit -l {}` or LimitMEMLOCK, or use fewer shards and load generator threads if there \
         are several; see docs/guides/troubleshooting.md",
        rings * ring_kibibytes(),
        rings * ring_kibibytes()
    )]
    LockedMemory {
        /// The number of rings that are needed at the same time.
        rings: usize,
        /// The soft limit in bytes, or `unknown`.
        limit: String,
        /// The error from io_uring_setup.
        #[source]
        source: io::Error,
    },
    /// The limit on locked memory is below glommio's fixed minimum, which applies however little
    /// the rings need.
    #[error(
        "engine glommio: locked memory (RLIMIT_MEMLOCK) is limited to {limit} bytes, {} KiB are \
         needed: raise it with `ulimit -l {}` or LimitMEMLOCK; see docs/guides/troubleshooting.md",
        GLOMMIO_KIBIBYTES,
        GLOMMIO_KIBIBYTES
    )]
    Glommio {
        /// The soft limit on locked memory, in bytes.
        limit: Limit,
    },
    /// `io_uring_setup` failed for another reason.
    #[error("io_uring_setup failed")]
    Other(#[source] io::Error),
}

/// Checks that `rings` rings can exist at the same time, as the engines need, and returns the setup
/// flags that the kernel accepts.
pub fn uring_available(rings: usize) -> Result<UringFacts, UringUnavailable> {
    let all: io::Result<Vec<IoUring>> = (0..rings).map(|_| trial_ring_once_released()).collect();
    all.map_err(|source| {
        let limit = LimitFacts::capture().locked_memory.map(|limit: Limit| limit.to_string());
        classify(source, sysctl(), text::read("/proc/sys/kernel/osrelease"), limit, rings)
    })?;
    let works = |build: io::Result<IoUring>| build.is_ok();
    Ok(UringFacts {
        coop_taskrun: works(IoUring::builder().setup_coop_taskrun().build(TRIAL_ENTRIES)),
        single_issuer: works(IoUring::builder().setup_single_issuer().build(TRIAL_ENTRIES)),
        defer_taskrun: works(
            IoUring::builder().setup_single_issuer().setup_defer_taskrun().build(TRIAL_ENTRIES),
        ),
    })
}

/// Returns how many of `wanted` rings can exist at the same time before locked memory runs out. Only
/// a trial can tell, because not every kernel charges rings to that limit. Any other obstacle is left
/// for [`uring_available`] to report.
pub(crate) fn rings_within_locked_memory(wanted: usize) -> usize {
    let mut rings = Vec::new();
    while rings.len() < wanted {
        match trial_ring_once_released() {
            Ok(ring) => rings.push(ring),
            Err(error) if error.raw_os_error() == Some(libc::ENOMEM) => return rings.len(),
            Err(_) => break,
        }
    }
    wanted
}

/// Returns the locked memory that one ring needs, in KiB. That is at least two pages, because a
/// ring consists of two mappings.
fn ring_kibibytes() -> usize {
    RING_KIBIBYTES.max(2 * (crate::runtime::engine::direct_write::page_bytes().unwrap_or(0) >> 10))
}

/// Creates a trial ring. Retries after ENOMEM for up to `RELEASE_TIMEOUT`, since the kernel may not
/// yet have released the rings of an earlier trial or cluster.
fn trial_ring_once_released() -> io::Result<IoUring> {
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    loop {
        match trial_ring() {
            Err(error)
                if error.raw_os_error() == Some(libc::ENOMEM) && Instant::now() < deadline =>
            {
                std::thread::sleep(RELEASE_POLL);
            }
            outcome => return outcome,
        }
    }
}

/// Creates a ring, and checks that it supports waiting with a timeout, the newest feature that
/// ackmark requires. The kernel's version would not tell, because distributions backport features.
fn trial_ring() -> io::Result<IoUring> {
    let ring = IoUring::new(TRIAL_ENTRIES)?;
    if !ring.params().is_feature_ext_arg() {
        return Err(io::Error::new(io::ErrorKind::Unsupported, "no IORING_FEAT_EXT_ARG"));
    }
    Ok(ring)
}

/// Checks that `limit`, the soft limit on locked memory, is at least glommio's minimum. An unknown
/// limit passes.
///
/// # Errors
/// [`UringUnavailable::Glommio`].
pub fn require_locked_memory(limit: Option<Limit>) -> Result<(), UringUnavailable> {
    match limit {
        Some(limit) if limit < Limit::At(GLOMMIO_KIBIBYTES << 10) => {
            Err(UringUnavailable::Glommio { limit })
        }
        _ => Ok(()),
    }
}

fn cause_and_remedy(sysctl: &str, source: &io::Error) -> String {
    if matches!(sysctl, "1" | "2") {
        format!("(kernel.io_uring_disabled = {sysctl}): set that sysctl to 0")
    } else if source.raw_os_error() == Some(libc::EACCES) {
        "by a security module such as SELinux: allow it in the policy".to_owned()
    } else {
        "by a seccomp filter, as in most containers: allow it in the profile".to_owned()
    }
}

fn sysctl() -> Option<String> {
    text::read("/proc/sys/kernel/io_uring_disabled")
}

pub(super) fn classify(
    source: io::Error,
    sysctl: Option<String>,
    release: Option<String>,
    limit: Option<String>,
    rings: usize,
) -> UringUnavailable {
    match source.raw_os_error() {
        Some(libc::EPERM | libc::EACCES) => {
            UringUnavailable::Forbidden { sysctl: text::shown(sysctl), source }
        }
        // The error is ENOSYS, or the one that `trial_ring` returns for a missing feature.
        _ if source.kind() == io::ErrorKind::Unsupported => {
            UringUnavailable::Missing { release: text::shown(release), source }
        }
        Some(libc::ENOMEM) => {
            UringUnavailable::LockedMemory { rings, limit: text::shown(limit), source }
        }
        _ => UringUnavailable::Other(source),
    }
}

/// The outcome of [`uring_available`] as a JSON object, with the sysctl and the errno beside it.
pub(super) fn to_json(outcome: &Result<UringFacts, UringUnavailable>) -> Value {
    let facts = outcome.as_ref().ok();
    let errno = match outcome {
        Ok(_) => Value::from(0),
        Err(error) => text::json(error.io_error().and_then(io::Error::raw_os_error)),
    };
    let is_denied = matches!(
        outcome,
        Err(UringUnavailable::Forbidden { .. } | UringUnavailable::Missing { .. })
    );
    json!({
        "available": facts.is_some(),
        "denied": is_denied,
        "setup_errno": errno,
        "sysctl_io_uring_disabled": text::json(sysctl()),
        "coop_taskrun": text::json(facts.map(|facts| facts.coop_taskrun)),
        "single_issuer": text::json(facts.map(|facts| facts.single_issuer)),
        "defer_taskrun": text::json(facts.map(|facts| facts.defer_taskrun)),
    })
}

impl UringUnavailable {
    fn io_error(&self) -> Option<&io::Error> {
        match self {
            UringUnavailable::Glommio { .. } => None,
            UringUnavailable::Forbidden { source, .. }
            | UringUnavailable::Missing { source, .. }
            | UringUnavailable::LockedMemory { source, .. }
            | UringUnavailable::Other(source) => Some(source),
        }
    }
}
