//! Supports hosts whose public address is not on any of their interfaces, as behind NAT. Nodes on
//! such a host listen on all interfaces and advertise the public address.

use std::io::{self, BufRead, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};

use toml::{Table, Value};

/// Returns the address to bind in order to be reachable at `address`: that address itself if it is
/// local, and otherwise the wildcard address with the same port.
pub(in crate::harness::deployment) fn bindable(address: SocketAddr) -> SocketAddr {
    match TcpListener::bind((address.ip(), 0)) {
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => wildcard(address),
        _ => address,
    }
}

/// Rewrites a node's configuration `file` to listen on all interfaces, and returns the new text
/// with the original address. Returns `None` if this host can bind that address.
pub(super) fn translate(file: &str) -> Option<(String, SocketAddr)> {
    let table: Table = file.parse().ok()?;
    let listen = address(&table, "listen").filter(|listen| bindable(*listen) != *listen)?;
    Some((translated(table, listen).to_string(), listen))
}

fn translated(mut table: Table, public: SocketAddr) -> Table {
    for key in ["listen", "metrics_listen"] {
        if let Some(address) = address(&table, key) {
            table.insert(key.to_owned(), wildcard(address).to_string().into());
        }
    }
    if let Some(controllers) = table.get("controllers").and_then(Value::as_str) {
        // Reach a controller on this same host through loopback, because not every NAT lets a host
        // reach itself at its public address.
        let local = |text: &str| match text.trim().parse::<SocketAddr>() {
            Ok(controller) if controller.ip() == public.ip() => loopback(controller).to_string(),
            _ => text.to_owned(),
        };
        let controllers = controllers.split(',').map(local).collect::<Vec<_>>().join(",");
        table.insert("controllers".to_owned(), controllers.into());
        table.insert("advertised".to_owned(), public.to_string().into());
    }
    table
}

/// Copies a node's output, with `public` in place of the address that it announces.
pub(super) fn forward(
    from: impl BufRead,
    mut to: impl Write,
    public: SocketAddr,
) -> io::Result<()> {
    let bound = wildcard(public).to_string();
    for line in from.lines() {
        let line = line?.replace(&bound, &public.to_string());
        to.write_all(format!("{line}\n").as_bytes())?;
    }
    Ok(())
}

fn address(table: &Table, key: &str) -> Option<SocketAddr> {
    table.get(key)?.as_str()?.parse().ok()
}

fn wildcard(address: SocketAddr) -> SocketAddr {
    of_family(address, Ipv4Addr::UNSPECIFIED, Ipv6Addr::UNSPECIFIED)
}

fn loopback(address: SocketAddr) -> SocketAddr {
    of_family(address, Ipv4Addr::LOCALHOST, Ipv6Addr::LOCALHOST)
}

fn of_family(address: SocketAddr, v4: Ipv4Addr, v6: Ipv6Addr) -> SocketAddr {
    let ip = if address.is_ipv4() { IpAddr::V4(v4) } else { IpAddr::V6(v6) };
    SocketAddr::new(ip, address.port())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::config::node::BrokerConfig;

    #[test]
    fn a_broker_listens_everywhere_and_advertises_the_public_address() {
        let public: SocketAddr = "192.0.2.1:9092".parse().unwrap();
        let file = "node_id = 1\ncluster_id = 'c'\nlisten = '192.0.2.1:9092'\ndata_dir = 'd'\n\
                    controllers = '192.0.2.1:9192,192.0.2.2:9193'\n[log]\ndurability = 'fsync'";
        let file = translated(file.parse().unwrap(), public).to_string();
        let config = BrokerConfig::from_text(Path::new("broker.toml"), &file).unwrap();
        assert_eq!((config.listen, config.advertised), (wildcard(public), Some(public)));
        let controllers: Vec<_> = config.controllers.iter().map(ToString::to_string).collect();
        assert_eq!(controllers, ["127.0.0.1:9192", "192.0.2.2:9193"]);
        let mut output = Vec::new();
        forward(&b"{\"listening\":\"0.0.0.0:9092\"}\n"[..], &mut output, public).unwrap();
        assert_eq!(output, b"{\"listening\":\"192.0.2.1:9092\"}\n");
        assert_eq!(translate("listen = '127.0.0.1:9092'"), None);
    }
}
