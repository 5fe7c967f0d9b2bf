use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::append;
use crate::analysis::compare::comparable::obstacles;
use crate::analysis::history::entry::Entry;
use crate::analysis::history::file::{load, path};
use crate::analysis::results::folder;
use crate::analysis::results::schema::RunResult;

const RELEASE: &str = "fixtures/releases/e2c5aed";

/// Returns the release's run as if repeated after a reboot that renamed the device to `drive` and
/// reserved `reserved_pages` more pages of memory.
fn rebooted(drive: &str, reserved_pages: u64) -> RunResult {
    let mut result = folder::load(&Path::new(RELEASE).join("result.json.gz")).unwrap();
    result.run_id = format!("{drive}-{reserved_pages}");
    result.environment.device.name = drive.into();
    let memory_bytes = result.environment.kernel.memory_bytes.copied().unwrap() as u64;
    with(result, "/kernel/memory_bytes", json!(memory_bytes - 4096 * reserved_pages))
}

fn with(mut result: RunResult, pointer: &str, value: Value) -> RunResult {
    let mut environment = result.environment.to_json();
    *environment.pointer_mut(pointer).unwrap() = value;
    result.environment = environment.into();
    result
}

#[test]
fn a_history_of_a_release_goes_on_after_reboots_and_other_machines_stay_apart() {
    let folder = tempfile::tempdir().unwrap();
    let file = path(folder.path(), "release").unwrap();
    fs::copy(Path::new(RELEASE).join("release.jsonl"), &file).unwrap();
    let original = load(&file).unwrap().entries.remove(0).machine;
    let (as_release, as_now) = (false, true);
    let runs = [
        (as_release, rebooted("vdb", 56), true),
        (as_release, with(rebooted("vdb", 1), "/device/driver", json!("unknown")), true),
        (as_release, with(rebooted("vdb", 2), "/device", json!("unknown")), true),
        (as_release, with(rebooted("vda", 3), "/device/scheduler", json!("other")), false),
        (as_now, rebooted("vdc", 7), true),
        (as_now, with(rebooted("vdd", 9000), "/cpu/microcode", json!("0x7")), true),
        (as_now, with(rebooted("vda", 4), "/cpu/online_count", json!(999)), false),
        (as_now, rebooted("nvme0n1", 0), false),
    ];
    for (has_facts, result, is_same) in &runs {
        assert_eq!(obstacles(&runs[0].1, result).is_empty(), *is_same, "{}", result.run_id);
        let entry = Entry::new(result, "commit").unwrap();
        assert!(match has_facts {
            true => append(folder.path(), &entry).unwrap(),
            false => append(folder.path(), &Entry { machine_facts: Default::default(), ..entry })
                .unwrap(),
        });
    }
    let entries = load(&file).unwrap().entries;
    let continues: Vec<bool> = entries[1..].iter().map(|entry| entry.machine == original).collect();
    assert_eq!(continues, runs.map(|(_, _, is_same)| is_same));
}
