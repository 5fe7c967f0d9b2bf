//! Renders the HTML report's sections on the environment and the workload.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::analysis::report::document::Block;
use crate::analysis::report::topics::overview::shown;
use crate::analysis::results::schema::RunResult;

/// The facts about the host that are shown first, each with its label and its JSON pointer below
/// `environment`.
const FACTS: [(&str, &str); 16] = [
    ("CPU", "/cpu/model"),
    ("CPUs allowed", "/cpu/allowed_count"),
    ("hypervisor", "/cpu/hypervisor"),
    ("governor", "/cpu/governor"),
    ("kernel", "/kernel/release"),
    ("file system", "/filesystem/kind"),
    ("mount options", "/filesystem/mount_options"),
    ("device", "/device/name"),
    ("device model", "/device/model"),
    ("driver", "/device/driver"),
    ("write cache", "/device/write_cache"),
    ("FUA", "/device/force_unit_access"),
    ("scheduler", "/device/scheduler"),
    ("O_DIRECT", "/direct_io/available"),
    ("io_uring", "/io_uring/available"),
    ("fingerprint", "/fingerprint"),
];

pub fn blocks(result: &RunResult) -> Vec<Block> {
    let stored = result.stored_environment();
    let fact = |(label, pointer): &(&str, &str)| {
        let value = stored.pointer(pointer)?;
        Some(((*label).to_owned(), shown(value)))
    };
    let workload = &result.workload;
    let keys = |prefix: &str, table: &BTreeMap<String, Value>| -> Vec<(String, String)> {
        table.iter().map(|(key, value)| (format!("{prefix}.{key}"), shown(value))).collect()
    };
    let settings = [keys("load", &workload.load), keys("cluster", &workload.cluster)].concat();
    let lists = [("Machine", FACTS.iter().filter_map(fact).collect()), ("Workload", settings)];
    let lists = lists.map(|(title, items)| Block::section(title, vec![Block::Labelled(items)]));
    let json = Block::Verbatim(format!("{stored:#}"));
    vec![
        Block::Gallery(lists.into()),
        Block::folded("Everything known of the environment", vec![json]),
    ]
}
