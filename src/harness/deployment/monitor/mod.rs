//! Sends requests to a host's [`Monitor`], by a function call for this host, and as JSON lines over
//! ssh for a remote one.
//!
//! [`remote`] is the harness's end of an ssh connection. On the remote host, [`serve`] passes each
//! request to the [`agent`].

pub(crate) mod agent;
pub(crate) mod remote;

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::json;

use self::agent::{Agent, HostRequest};
use self::remote::Remote;
use super::child::keep::{self, BEAT, Event, LOST, SIGNAL, SILENCE_MAX};
use super::child::lease::{self, Lease};
use crate::harness::machine::samplers::monitor::{Monitor, Request};

/// How long a remote host keeps the run's folders after a lost connection, so that the harness can
/// reconnect.
const RECONNECT_GRACE: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub(crate) enum Connection {
    Local(Monitor),
    Remote(Remote),
}

impl Connection {
    pub(crate) fn call<T: DeserializeOwned>(&mut self, request: Request) -> io::Result<T> {
        match self {
            Connection::Local(monitor) => {
                let response = monitor.handle(&request).map_err(io::Error::other)?;
                Ok(serde_json::from_str(&response.to_string())?)
            }
            Connection::Remote(remote) => {
                remote.send(&HostRequest::Devices(request)).wait().map_err(io::Error::other)
            }
        }
    }
}

/// Serves the requests on a remote host's standard input until the harness ends the session. If the
/// connection is lost instead, waits until no other connection has a lease on the run's `folders`,
/// and removes them.
pub(crate) fn serve(folders: &[PathBuf]) -> io::Result<()> {
    let leases: Vec<Lease> =
        folders.iter().map(|folder| Lease::take(folder)).collect::<Result<_, _>>()?;
    let mut agent = Agent::new(folders.to_vec());
    let Err(error) = respond(&mut agent) else { return Ok(()) };
    // Announce the exit, because the connection may still be open and the harness may be waiting
    // for a response.
    let _ = writeln!(io::stdout(), "{LOST}");
    // Keep the disk monitor alive, so that the filler files that precondition the disks stay while
    // the run continues over a new connection.
    let _devices = agent.into_devices();
    thread::sleep(RECONNECT_GRACE);
    drop(leases);
    folders.iter().for_each(|folder| lease::remove_once_unused(folder));
    Err(error)
}

fn respond(agent: &mut Agent) -> io::Result<()> {
    let (sender, lines) = mpsc::channel();
    keep::listen(sender)?;
    let next = || match lines.recv_timeout(SILENCE_MAX) {
        Ok(Event::Said(line)) => Ok(line),
        _ => Err(io::Error::other(LOST)),
    };
    // Skip the first line. It would carry a node's configuration file, and is empty for a monitor.
    next()?;
    loop {
        let line = next()?;
        if line.starts_with(SIGNAL) {
            return Ok(());
        }
        if line != BEAT {
            writeln!(io::stdout(), "{}", json!(agent.handle(serde_json::from_str(&line)?)))?;
        }
    }
}
