//! The broker's resources for replicas and connections: file descriptors and disk space.
//! `protocol::controller` decides whether they suffice (`check_room`, `connections_max`).

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{stat, statvfs};
use rustix::process::{Resource, getrlimit};

use crate::cluster::storage::StorageError;
use crate::config::node::BrokerConfig;
use crate::kafka::protocol::controller::{
    FILES_PER_REPLICA, Resources, connections_max, limit_beside, replicas_max,
};
use crate::kafka::types::{Engine, Preparation};

/// The settings that decide how many of the process's file descriptors are reserved for
/// connections.
#[derive(Clone, Copy, Debug)]
struct Connections {
    files_each: u64,
    asked: Option<u64>,
}

impl Connections {
    fn of(config: &BrokerConfig) -> Connections {
        let files_each = match config.engine {
            None | Some(Engine::Uring | Engine::Epoll) => 1,
            // A connection takes its socket, and a second descriptor for operations that glommio
            // lacks.
            Some(Engine::Glommio) => 2,
        };
        let is_asked = config.connections_max < i32::MAX as usize;
        Connections { files_each, asked: is_asked.then_some(config.connections_max as u64) }
    }

    fn most(self) -> u64 {
        connections_max(open_files_max(), self.files_each, self.asked)
    }

    /// Returns the open-file limit that applies to replicas, after allowing for connections.
    fn limit_beside(self) -> u64 {
        limit_beside(open_files_max(), self.most() * self.files_each)
    }
}

/// Broker-wide counts of the replicas that have open files, and of those that could not be opened.
#[derive(Clone, Debug)]
pub(crate) struct OpenReplicas {
    open: Arc<AtomicU64>,
    unserved: Arc<AtomicU64>,
    connections: Connections,
}

/// An RAII guard that counts one open replica until it is dropped.
#[derive(Debug)]
pub(super) struct OpenReplica(Arc<AtomicU64>);

impl OpenReplicas {
    /// Starts with no open replicas.
    pub(crate) fn new(config: &BrokerConfig) -> OpenReplicas {
        OpenReplicas {
            open: Arc::default(),
            unserved: Arc::default(),
            connections: Connections::of(config),
        }
    }

    /// Counts one more open replica.
    pub(super) fn one(&self) -> OpenReplica {
        self.open.fetch_add(1, Ordering::Relaxed);
        OpenReplica(self.open.clone())
    }

    /// Returns whether the process's open-file limit allows one more replica.
    pub(super) fn have_room(&self) -> bool {
        self.count() < replicas_max(self.connections.limit_beside())
    }

    /// Fails with `EMFILE` once the number of open replicas reaches half of the open-file limit.
    /// Connections, reads of sealed segments and background tasks need the other descriptors.
    pub(super) fn check_descriptors(&self) -> io::Result<()> {
        match self.count() < open_files_max() / 2 {
            true => Ok(()),
            false => Err(io::Error::from_raw_os_error(libc::EMFILE)),
        }
    }

    pub(super) fn add_unserved(&self) {
        self.unserved.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn remove_unserved(&self) {
        self.unserved.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns whether all of the broker's replicas could be opened: none has failed for lack of
    /// file descriptors or disk space.
    pub(crate) fn are_complete(&self) -> bool {
        self.unserved.load(Ordering::Relaxed) == 0
    }

    /// Returns the broker's connection limit. A configured limit exceeds the default only as far as
    /// the open replicas leave file descriptors free.
    pub(crate) fn connections_most(&self) -> u64 {
        let Connections { files_each, .. } = self.connections;
        let usual = connections_max(open_files_max(), files_each, None);
        let left = open_files_max().saturating_sub(self.count() * FILES_PER_REPLICA);
        self.connections.most().min(usual.max(left / files_each))
    }

    fn count(&self) -> u64 {
        self.open.load(Ordering::Relaxed)
    }
}

impl Drop for OpenReplica {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Returns the process's soft limit on open files (`RLIMIT_NOFILE`).
fn open_files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Returns the broker's current open-file limit, free disk space and number of open replicas;
/// `None` if its data directory cannot be queried.
pub(crate) fn resources(config: &BrokerConfig, open: &OpenReplicas) -> Option<Resources> {
    let replicas = open.count();
    let space = statvfs(&config.data_dir).ok()?;
    // Device numbers are unique only within a host, so the boot id is hashed too.
    let mut disk = DefaultHasher::new();
    std::fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default().hash(&mut disk);
    stat(&config.data_dir).ok()?.st_dev.hash(&mut disk);
    Some(Resources {
        open_files_max: open.connections.limit_beside(),
        disk: disk.finish(),
        free_bytes: space.f_bavail.saturating_mul(space.f_frsize),
        replica_bytes: match config.storage.segment_preparation(config.log.durability) {
            // These modes create no segment file before the first record, so a new replica needs no
            // space.
            Preparation::Fallocate | Preparation::Growing | Preparation::Recycle => 0,
            Preparation::ZeroFill => config.log.segment_bytes,
        },
        replicas,
    })
}

/// Returns the advice for an operator whose broker has reached its open-file limit.
pub(super) fn too_few_files() -> String {
    format!(
        "this process may have {} files open: raise the limit (`ulimit -n` or LimitNOFILE; \
         see docs/guides/troubleshooting.md), or lower \
         connections_max if it is set, and restart the broker",
        open_files_max()
    )
}

/// Returns advice for the operator if `error` means that file descriptors or disk space ran out,
/// and `None` for any other error.
pub(super) fn remedy(error: &StorageError) -> Option<String> {
    let StorageError::Io { source, .. } = error else { return None };
    match source.raw_os_error()? {
        libc::EMFILE => Some(too_few_files()),
        libc::ENFILE => {
            Some("the host has reached its limit on open files: raise fs.file-max".to_owned())
        }
        libc::ENOSPC | libc::EDQUOT => Some(full_disk().to_owned()),
        _ => None,
    }
}

/// Returns the advice for an operator whose disk has no space for a new log.
pub(super) fn full_disk() -> &'static str {
    "the disk of data_dir is full: free space, or move data_dir to a larger disk"
}
