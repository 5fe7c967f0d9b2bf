//! The trace of a run, one line per event. It is off by default, and a failing seed is rerun to
//! record it.

use std::fmt;

use super::agenda::{Node, Packet};
use super::io::Address;
use crate::cluster::object_storage::Request;
use crate::kafka::types::MonotonicTime;
use crate::kafka::wire::ApiKey;

/// Counts events, and optionally records their descriptions.
#[derive(Debug, Default)]
pub struct Trace {
    lines: Option<String>,
    events: u64,
}

impl Trace {
    /// Creates a trace that records its lines.
    pub fn recording() -> Trace {
        Trace { lines: Some(String::new()), events: 0 }
    }

    /// Returns the number of events so far.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// Returns the recorded lines, which are empty unless the trace was recording.
    pub fn into_lines(self) -> String {
        self.lines.unwrap_or_default()
    }

    /// Records the start of an event.
    pub fn event(&mut self, now: MonotonicTime, what: impl FnOnce() -> String) {
        self.events += 1;
        let number = self.events;
        self.write(|| format!("{number:>6} {:>10.3} ms  {}", now.0 as f64 / 1e6, what()));
    }

    /// Adds a line of detail to the current event.
    pub fn detail(&mut self, what: impl FnOnce() -> String) {
        self.write(|| format!("{:>23}{}", "", what()));
    }

    /// Adds several lines of detail.
    pub fn details(&mut self, what: impl FnOnce() -> Vec<String>) {
        if self.lines.is_some() {
            what().into_iter().for_each(|line| self.detail(|| line));
        }
    }

    fn write(&mut self, what: impl FnOnce() -> String) {
        if let Some(lines) = &mut self.lines {
            lines.push_str(&what());
            lines.push('\n');
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Address::Controller(voter) => write!(f, "controller {voter}"),
            Address::Broker(id) => write!(f, "broker {id}"),
            Address::Client => f.write_str("client"),
        }
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Node { address, life, shard } = self;
        write!(f, "{address} life {life} loop {shard}")
    }
}

/// Describes an object store request.
pub fn request(request: &Request) -> String {
    match request {
        Request::Put { key, .. } => format!("PUT {key}"),
        Request::Get { key, range, .. } => format!("GET {key}, bytes {range:?}"),
        Request::Delete { key, .. } => format!("DELETE {key}"),
        Request::Sweep(life) => format!("sweeps what came before {life:?}"),
    }
}

/// Describes a packet: a request (if `is_server`) by its API, and a response by its size.
pub fn packet(packet: &Packet, is_server: bool) -> String {
    match packet {
        Packet::Open => "connects".to_owned(),
        Packet::Accept => "is connected".to_owned(),
        Packet::Close => "closes".to_owned(),
        Packet::Frame(frame) => {
            let code = frame.get(..2).map(|code| i16::from_be_bytes([code[0], code[1]]));
            let api = code.filter(|_| is_server).and_then(ApiKey::from_code);
            let name = api.map_or("answer", ApiKey::name);
            format!("{name} of {} bytes", frame.len())
        }
    }
}
