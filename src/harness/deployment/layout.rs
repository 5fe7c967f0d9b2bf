//! Assigns each node to a host, and to one of that host's data directories.
//!
//! Brokers are assigned to hosts round-robin, and so are controllers. On a host, brokers are
//! assigned to directories round-robin. Controllers get the remaining directories or, if none
//! remain, share the brokers' directories starting with the first.

use std::path::{Path, PathBuf};

use crate::config::defaults::CONTROLLER_NODE_ID;
use crate::config::workload::Cluster as Settings;

/// A node's position on its host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Slot {
    /// The node's name, such as `broker-1`, `controller` or `controller-100`.
    pub(crate) name: String,
    pub(crate) is_broker: bool,
    pub(crate) host: usize,
    /// The zero-based index among the host's nodes of the same role.
    pub(crate) rank: usize,
    /// The number of brokers on the node's host.
    pub(crate) brokers: usize,
}

impl Slot {
    /// Returns the index of the node's data directory, given that its host has `count` of them.
    pub(crate) fn directory(&self, count: usize) -> usize {
        match count.saturating_sub(self.brokers) {
            spare if spare > 0 && !self.is_broker => self.brokers + self.rank % spare,
            _ => self.rank % count,
        }
    }
}

/// Places a cluster's nodes on `hosts` hosts.
pub(crate) fn slots(settings: &Settings, hosts: usize) -> Vec<Slot> {
    let slot = |index: usize, name, is_broker| {
        let host = index % hosts;
        let brokers = (host..settings.brokers).step_by(hosts).count();
        Slot { name, is_broker, host, rank: index / hosts, brokers }
    };
    let brokers = (0..settings.brokers).map(|n| slot(n, format!("broker-{}", n + 1), true));
    let controller = |(index, id)| match settings.controllers {
        1 => slot(index, "controller".to_owned(), false),
        _ => slot(index, format!("controller-{id}"), false),
    };
    brokers.chain((0..settings.controllers).zip(CONTROLLER_NODE_ID..).map(controller)).collect()
}

/// Returns the data directory of the local node `name`. The path is relative if it lies in the
/// cluster's `folder`.
pub(super) fn data_dir(settings: &Settings, folder: &Path, name: &str) -> PathBuf {
    let more = &settings.more_data_dirs;
    let slot = slots(settings, 1).into_iter().find(|slot| slot.name == name);
    match slot.and_then(|slot| slot.directory(more.len() + 1).checked_sub(1)) {
        Some(index) => mirrored(folder, &more[index]).join(name),
        None => PathBuf::from(name),
    }
}

/// Returns `directory/RUN/CLUSTER` for a cluster whose `folder` is `…/RUN/CLUSTER`.
pub(crate) fn mirrored(folder: &Path, directory: &Path) -> PathBuf {
    let mut path = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    path.extend(folder.parent().and_then(Path::file_name));
    path.extend(folder.file_name());
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controllers_get_the_directories_that_brokers_leave() {
        for (controllers, hosts, directories, expected) in [
            (1, 1, 1, &[0, 0, 0, 0][..]),
            (1, 1, 2, &[0, 1, 0, 0]),
            (1, 1, 3, &[0, 1, 2, 0]),
            (1, 1, 4, &[0, 1, 2, 3]),
            (3, 1, 3, &[0, 1, 2, 0, 1, 2]),
            (3, 1, 4, &[0, 1, 2, 3, 3, 3]),
            (3, 2, 2, &[0, 0, 1, 0, 1, 1]),
            (3, 3, 2, &[0, 0, 0, 1, 1, 1]),
        ] {
            let slots = slots(&Settings { controllers, ..Settings::plain() }, hosts);
            let got: Vec<usize> = slots.iter().map(|slot| slot.directory(directories)).collect();
            assert_eq!(got, expected, "{slots:?}");
        }
    }
}
