//! The keys of a host file's `[[host]]` tables, which describe the machines that nodes run on.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use crate::config::keys::table::{key, keys};
use crate::config::keys::values::{count, words};

keys! {
    /// One machine.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Host in "[host]" {
        /// The directory, or list of directories, on the disks to be measured. A run removes
        /// whatever it creates there.
        data: String = key("/var/tmp".to_owned(), words("an existing directory, or a list"));
        /// The first port that the host's nodes listen on. They use fewer than 200 ports from this
        /// one on.
        port: u16 = key(19_092, count(1..=65_000));
        /// The host's rack, by which network traffic is counted. A host without one is its own
        /// rack, named after its address.
        rack: String = key(String::new(), words("a name; empty for none"));
    }
    besides {
        /// The destination argument of `ssh`, such as `me@node-1`.
        ssh: String = String::new();
        /// The IP address at which the other machines reach the host, and on which its nodes
        /// listen.
        address: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
    }
}

impl Host {
    /// The separator of the directories in `data`. It is NUL, which no path can contain.
    pub(crate) const SEPARATOR: &str = "\0";

    /// Returns the directories in `data`, of which there is at least one.
    pub fn directories(&self) -> Vec<&Path> {
        self.data.split(Host::SEPARATOR).map(Path::new).collect()
    }
}
