//! The machines that nodes run on, as a host file has them: `[[host]]`.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use crate::config::keys::table::{key, keys};
use crate::config::keys::values::{count, words};

keys! {
    /// One machine.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Host in "[host]" {
        /// On the device to be measured; what a run makes in it is removed.
        data: String = key("/var/tmp".to_owned(), words("an existing directory, or a list"));
        /// Its nodes listen on ports from here on, less than 200.
        port: u16 = key(19_092, count(1..=65_000));
        /// Bytes are counted from rack to rack; a host without one is a rack by itself, named by its
        /// address.
        rack: String = key(String::new(), words("a name; empty for none"));
    }
    besides {
        /// Where `ssh` goes, as it is typed behind it.
        ssh: String = String::new();
        /// Where the other machines reach it: its nodes listen there.
        address: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
    }
}

impl Host {
    /// Separates the directories of a list in `data`; no path contains it.
    pub(crate) const SEPARATOR: &str = "\0";

    /// The directories of `data`; at least one.
    pub fn directories(&self) -> Vec<&Path> {
        self.data.split(Host::SEPARATOR).map(Path::new).collect()
    }
}
