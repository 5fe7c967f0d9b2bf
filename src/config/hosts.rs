//! Parses a host file, which lists the machines that `ackmark run --hosts` starts its nodes on.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use ipnet::IpNet;
use serde::Deserialize;
use toml::Spanned;

use super::files::expand_home;
use super::read::{ConfigError, Field, Source, text_of};
use super::typed::{Known, Raw, Reader};
use super::units::{self, Scalar};
use crate::config::keys::replication::zones::Zones;
use crate::config::keys::table::Table;

pub use crate::config::keys::hosts::Host;

/// The keys that every `[[host]]` must have.
const HOST_HEAD: [&str; 2] = ["ssh", "address"];

/// The rack of the load generator, unless the file sets `driver_rack`.
const DRIVER_RACK: &str = "driver";

/// The parsed hosts file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostFile {
    /// The configuration file that `ssh` reads instead of the user's own. A relative path is
    /// resolved against the host file's folder.
    pub ssh_config: Option<PathBuf>,
    /// The rack of the machine that runs the load generator.
    pub driver_rack: String,
    /// The networks that the nodes serve in addition to the run's own machines.
    pub allow_from: Vec<IpNet>,
    /// The hosts, of which there is at least one. Brokers are assigned to them round-robin, and so
    /// are controllers.
    pub hosts: Vec<Host>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawFile {
    ssh_config: Field,
    driver_rack: Field,
    allow_from: Field,
    #[serde(default)]
    host: Vec<Spanned<Raw<HostTable>>>,
}

/// The marker type for the keys of a `[[host]]` table.
struct HostTable;

impl Known for HostTable {
    fn keys() -> Vec<String> {
        [&HOST_HEAD, Host::KEYS].concat().into_iter().map(str::to_owned).collect()
    }
}

impl HostFile {
    /// Reads a host file.
    ///
    /// # Errors
    /// [`ConfigError`] if the file cannot be read, is not TOML, or has an unknown key or an invalid
    /// value.
    pub fn from_file(file: &Path) -> Result<HostFile, ConfigError> {
        HostFile::from_text(file, &text_of(file)?)
    }

    /// Parses `text` as the contents of the host file `file`.
    ///
    /// # Errors
    /// [`ConfigError`] if the text is not TOML, or has an unknown key or an invalid value.
    pub fn from_text(file: &Path, text: &str) -> Result<HostFile, ConfigError> {
        let source = Source::new(file, text);
        let raw: RawFile = source.raw()?;
        let beside = |value: &Scalar| {
            let folder = file.parent().unwrap_or(Path::new(""));
            units::text(value).map(|path| Some(folder.join(expand_home(path))))
        };
        let mut hosts: Vec<Host> = Vec::new();
        for table in &raw.host {
            let host = host(&source, table)?;
            if hosts.iter().any(|known| known.address == host.address) {
                let problem = "is listed twice";
                let written = table.get_ref().get("address");
                let span = written.map_or(table.span(), |written| written.span());
                return Err(source.refused("host.address", span, host.address, problem));
            }
            hosts.push(host);
        }
        if hosts.is_empty() {
            return Err(source.absent("host", "at least one table [[host]] is needed"));
        }
        Ok(HostFile {
            allow_from: source.or("allow_from", &raw.allow_from, Vec::new(), networks)?,
            ssh_config: source.or("ssh_config", &raw.ssh_config, None, beside)?,
            driver_rack: source.or(
                "driver_rack",
                &raw.driver_rack,
                DRIVER_RACK.to_owned(),
                named,
            )?,
            hosts,
        })
    }

    /// Returns the zones of the brokers, the controllers and the load generator.
    pub fn zones(&self) -> Zones {
        let racks = self.hosts.iter().map(|host| host.rack.clone());
        Zones::of_hosts(racks.collect(), self.driver_rack.clone())
    }
}

fn host(source: &Source<'_>, table: &Spanned<Raw<HostTable>>) -> Result<Host, ConfigError> {
    let (raw, start) = (table.get_ref(), table.span().start);
    let address = source.needed_in(start, "host.address", &raw.get("address"), address)?;
    let host = Host {
        ssh: source.needed_in(start, "host.ssh", &raw.get("ssh"), destination)?,
        address,
        ..Host::read(&Reader { source, prefix: "host.", raw })?
    };
    let rack = if host.rack.is_empty() { address.to_string() } else { host.rack };
    // Replace `~` by `.`: it means the remote host's home directory, where ssh starts commands.
    let at_home = |path: &str| match path.strip_prefix('~') {
        Some(rest) if rest.is_empty() || rest.starts_with('/') => format!(".{rest}"),
        _ => path.to_owned(),
    };
    let data =
        host.data.split(Host::SEPARATOR).map(at_home).collect::<Vec<_>>().join(Host::SEPARATOR);
    Ok(Host { rack, data, ..host })
}

/// Parses an ssh destination. One that begins with a dash is rejected, because ssh would read it as
/// an option.
fn destination(value: &Scalar) -> Result<String, String> {
    let text = units::text(value)?;
    match text.is_empty() || text.starts_with('-') {
        true => Err("must be an ssh destination, such as \"me@node-1\"".to_owned()),
        false => Ok(text),
    }
}

fn address(value: &Scalar) -> Result<IpAddr, String> {
    let address = units::text(value)?.parse().ok().filter(|ip: &IpAddr| !ip.is_unspecified());
    address.ok_or_else(|| {
        "must be the IP address at which the other machines reach it, such as \"192.0.2.1\""
            .to_owned()
    })
}

fn networks(value: &Scalar) -> Result<Vec<IpNet>, String> {
    let network = |text: &str| text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
    let text = units::text(value)?;
    let networks = text.split_terminator(',').map(str::trim).map(network);
    networks
        .collect::<Result<_, _>>()
        .map_err(|_| "must list IP addresses or networks, such as \"192.0.2.0/24\"".to_owned())
}

fn named(value: &Scalar) -> Result<String, String> {
    let text = units::text(value)?;
    if text.is_empty() { Err("must be a name".to_owned()) } else { Ok(text) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::workload::Cluster;
    use crate::kafka::types::BrokerId;

    fn read(text: &str) -> Result<HostFile, String> {
        HostFile::from_text(Path::new("lab/hosts.toml"), text).map_err(|error| error.to_string())
    }

    #[test]
    fn hosts_without_a_rack_are_racks_of_their_own() {
        let file = read(
            "ssh_config = \"ssh\"\n[[host]]\nssh = \"a\"\naddress = \"192.0.2.1\"\n\
             [[host]]\nssh = \"b\"\naddress = \"192.0.2.2\"\nrack = \"r\"\nport = 9092\n",
        )
        .expect("a good file");
        assert_eq!(file.ssh_config, Some(PathBuf::from("lab/ssh")));
        assert_eq!(file.hosts[0].data, "/var/tmp");
        assert_eq!((file.hosts[0].port, file.hosts[1].port), (19_092, 9_092));
        let zones = file.zones();
        let of = |id| zones.of(BrokerId(id));
        assert_eq!([1, 2, 3].map(of), [Some("192.0.2.1"), Some("r"), Some("192.0.2.1")]);
        let [one, three] = [1, 3].map(|controllers| Cluster {
            controllers,
            zones: file.zones(),
            ..Cluster::plain()
        });
        assert_eq!(one.home_zone(), Some("driver"));
        assert_eq!([one.controllers_zone(), three.controllers_zone()], [Some("192.0.2.1"), None]);
    }

    #[test]
    fn further_clients_are_addresses_or_networks() {
        let allowed = |list| {
            read(&format!("allow_from = {list}\n[[host]]\nssh = 'a'\naddress = '192.0.2.1'"))
        };
        let file = allowed("['192.0.2.7', '2001:db8::/32']").expect("a good file");
        assert_eq!(
            file.allow_from,
            ["192.0.2.7/32", "2001:db8::/32"].map(|text| text.parse().unwrap())
        );
        assert!(allowed("['node-1']").unwrap_err().contains("must list IP addresses or networks"));
        for (list, count) in [("[]", 0), ("['192.0.2.7']", 1)] {
            assert_eq!(allowed(list).expect("a good file").allow_from.len(), count);
        }
    }

    #[test]
    fn a_host_may_have_several_data_directories() {
        let host = |data| read(&format!("[host]\nssh = 'a'\naddress = '192.0.2.1'\ndata = {data}"));
        let file = host("['/a,b', '~/c']").expect("a good file");
        assert_eq!(file.hosts[0].directories(), ["/a,b", "./c"].map(Path::new));
        assert!(host("[]").is_err() && host("['/a', 1]").is_err());
    }

    #[test]
    fn what_is_wrong_is_named_with_its_place() {
        let host = "[[host]]\nssh = \"a\"\naddress = \"192.0.2.1\"\n";
        for (text, expected) in [
            ("", "lab/hosts.toml:1:1: host: at least one table [[host]] is needed"),
            (
                "[[host]]\naddress = \"192.0.2.1\"",
                "lab/hosts.toml:1:1: host.ssh: this key is needed",
            ),
            (
                "[[host]]\nssh = \"-oProxyCommand=x\"\naddress = \"192.0.2.1\"",
                "lab/hosts.toml:2:7: host.ssh = \"-oProxyCommand=x\": must be an ssh \
                 destination, such as \"me@node-1\"",
            ),
            (&format!("{host}port = 0"), "lab/hosts.toml:4:8: host.port = 0: must be 1 to 65000"),
            (
                &format!("{host}{host}"),
                "lab/hosts.toml:6:11: host.address = 192.0.2.1: is listed twice",
            ),
            (
                &format!("{host}cpu = 1"),
                "lab/hosts.toml:4:1: no such key; allowed here: ssh, address, data, port, rack",
            ),
        ] {
            assert_eq!(read(text).expect_err("a bad file"), expected, "{text}");
        }
    }
}
