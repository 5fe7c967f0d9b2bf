//! The inputs that are kept: `fixtures/strangers/NAME.json` for each way in, and in `frames.json` every
//! message of the Kafka protocol in its oldest and its newest version.

use std::path::Path;

use ackmark::internals::wire::{ApiKey, Listener};
use serde_json::Value;

/// One input with what was said of it.
#[derive(Clone, Debug)]
pub struct Input {
    /// What it shows.
    pub what: String,
    /// As the way in takes it.
    pub bytes: Vec<u8>,
}

/// Those of the way in called `name`, in the order of its file.
///
/// # Panics
/// If the file is not as the module says.
pub fn inputs(root: &Path, name: &str) -> Vec<Input> {
    let file = read(&root.join(format!("fixtures/strangers/{name}.json")));
    let bytes = |input: &Value| match (&input["hex"], &input["text"], &input["file"]) {
        (Value::String(hex), ..) => unhex(hex),
        (_, Value::String(text), _) => text.clone().into_bytes(),
        (.., Value::String(file)) => std::fs::read(root.join(file)).expect("a file beside it"),
        _ => panic!("{name}: neither hex, text nor file: {input}"),
    };
    let input = |it: &Value| Input { what: text(&it["what"]).to_owned(), bytes: bytes(it) };
    file.as_array().expect("a list").iter().map(input).collect()
}

/// Good frames for the way in called `name`; none if it takes no frames.
///
/// # Panics
/// As [`inputs`].
pub fn frames(root: &Path, name: &str) -> Vec<Input> {
    let mut inputs = Vec::new();
    for it in read(&root.join("fixtures/strangers/frames.json")).as_array().expect("a list") {
        let api = ApiKey::ALL.iter().find(|api| api.name() == it["api"]).expect("an API");
        let version = it["version"].as_i64().expect("a number") as i16;
        let is_served = |by| api.served_range(by).is_some_and(|range| range.contains(version));
        let request = || unhex(text(&it["request"]));
        let bytes = match name {
            "requests" if is_served(Listener::Broker) => request(),
            "controller_requests" if is_served(Listener::Controller) => request(),
            "connection" if is_served(Listener::Broker) => {
                let request = request();
                [&(request.len() as u32).to_be_bytes()[..], &request].concat()
            }
            "responses" => {
                let asked = [api.code(), version].map(i16::to_be_bytes).concat();
                [asked, unhex(text(&it["response"]))].concat()
            }
            _ => continue,
        };
        inputs.push(Input { what: format!("{} {version}", api.name()), bytes });
    }
    inputs
}

fn read(file: &Path) -> Value {
    let text = std::fs::read_to_string(file).expect("a readable file");
    serde_json::from_str(&text).expect("JSON")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("text")
}

fn unhex(hex: &str) -> Vec<u8> {
    let digits: Vec<u8> = hex.bytes().filter(|digit| *digit != b' ').collect();
    let byte = |pair: &[u8]| {
        let pair = std::str::from_utf8(pair).expect("ASCII");
        u8::from_str_radix(pair, 16).expect("hex")
    };
    digits.chunks(2).map(byte).collect()
}
