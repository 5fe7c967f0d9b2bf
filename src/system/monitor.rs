//! The connection to a host's [`Monitor`]: a call on this host, JSON lines over ssh to another.

use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::child::Child;
use super::child::keep::{self, BEAT, Event, SIGNAL, SILENCE_MAX};
use crate::environment::monitor::{Monitor, Request};

/// Writing back a large page cache takes minutes; ssh notices a lost host much sooner.
const TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(crate) enum Connection {
    Local(Monitor),
    Remote(Box<Child>),
}

impl Connection {
    pub(crate) fn call<T: DeserializeOwned>(&mut self, request: &Request) -> io::Result<T> {
        let response: Result<Value, String> = match self {
            Connection::Local(monitor) => monitor.handle(request),
            Connection::Remote(ssh) => {
                serde_json::from_str(&ssh.call(&json!(request).to_string(), TIMEOUT)?)?
            }
        };
        Ok(serde_json::from_value(response.map_err(io::Error::other)?)?)
    }
}

/// The remote end: serves standard input until the driver ends it. If the driver is lost, removes
/// those of the run's `folders` that hold no node.
pub(crate) fn serve(folders: &[PathBuf]) -> io::Result<()> {
    let mut monitor = Monitor::new(folders.to_vec());
    // In place of a node's file.
    io::stdin().read_line(&mut String::new())?;
    let (sender, lines) = mpsc::channel();
    keep::listen(sender)?;
    while let Ok(Event::Said(line)) = lines.recv_timeout(SILENCE_MAX) {
        if line.starts_with(SIGNAL) {
            return Ok(());
        }
        if line != BEAT {
            let response = json!(monitor.handle(&serde_json::from_str(&line)?));
            if writeln!(io::stdout(), "{response}").is_err() {
                break;
            }
        }
    }
    folders.iter().for_each(|folder| keep::remove_if_unused(folder));
    Err(io::Error::other("the connection is lost"))
}
