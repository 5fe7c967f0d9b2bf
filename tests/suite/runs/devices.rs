//! Several data directories, preconditioning and the steady state in whole runs.

use std::path::{Path, PathBuf};

use ackmark::internals::machine::{DeviceFacts, try_flushes};

use crate::runs::{Ended, Run};

const SHORT: &str = "name = 't'\nload = { warmup = '0s', duration = '500ms', repeats = 1 }\n";
const ALONE: &str = "[cluster]\nbrokers = 1\nreplication_factor = 1\nmin_isr = 1\n";

fn run(arguments: &[&str], workload: &str) -> Ended {
    Run::spawn(&[], &[arguments, &["--no-floors"]].concat(), workload).after("", |_| {})
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    directory.read_dir().expect("a directory").flatten().map(|entry| entry.path()).collect()
}

#[test]
fn each_node_keeps_its_files_in_its_own_directory() {
    let more = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let arguments: Vec<_> =
        more.iter().flat_map(|it| ["--data", it.path().to_str().unwrap()]).collect();
    // A fault has every replica read back.
    let fault = "fault = { kind = 'pause', target = 'follower', at = '100ms', for = '50ms' }";
    let mut found = Vec::new();
    let ended =
        Run::spawn(&[], &arguments, &format!("{SHORT}{fault}")).after("reading every", |_| {
            let runs = more.iter().flat_map(|directory| entries(directory.path()));
            found.extend(runs.flat_map(|run| entries(&run.join("repeat-0-block-0"))));
        });
    assert_eq!(ended.status, Some(0), "{}", ended.errors);
    let names: Vec<_> = found.iter().filter_map(|path| path.file_name()).collect();
    assert_eq!(names, ["broker-2", "broker-3", "controller"]);
    assert!(more.iter().all(|directory| entries(directory.path()).is_empty()));
    let words = ended.output.split_whitespace().collect::<Vec<_>>().join(" ");
    let sharing = "replicas share a device: 3 brokers";
    assert!(words.contains("replicas share a device") && !words.contains(sharing), "{words}");
    let result = ended.result();
    assert!(result.warnings.iter().any(|warning| warning.to_string().contains(sharing)));
    let last = &result.environment.to_json()["data_directories"][3];
    assert!(last["nodes"][0] == "controller" && last["synced_write_p50_ns"]["4KiB"].is_u64());
    let cell = &result.cells[0];
    assert!(cell.repeats[0].check.as_ref().is_some_and(|it| it.acknowledged > 0 && it.lost == 0));
    assert_eq!(cell.devices.len(), usize::from(last["device"] != "unknown"));
}

#[test]
fn a_missing_second_directory_is_named() {
    let ended = run(&["--data", "absent"], SHORT);
    assert_eq!(ended.status, Some(2), "{}", ended.errors);
    assert!(ended.errors.contains("data directory absent"), "{}", ended.errors);
    ended.assert_data_is_gone();
}

#[test]
fn journals_in_memory_are_not_shown_to_survive_power_loss() {
    let memory = tempfile::tempdir_in("/dev/shm").unwrap();
    let workload = format!(
        "{SHORT}[cluster]\nbrokers = 2\nreplication_factor = 2\nlog_layout = 'journal'\n\
         [matrix]\ndurability = 'fsync'\nrate = '100/s'"
    );
    let result = run(&["--data", memory.path().to_str().unwrap()], &workload).result();
    let doubt = result.cells[0].power_loss_doubt.as_deref().expect("one broker is on tmpfs");
    // The first broker's directory is named instead if there is a doubt about it too.
    let expected = format!("{}: no flush can be counted on tmpfs", memory.path().display());
    assert_eq!(doubt == expected, try_flushes(&std::env::temp_dir()).is_none(), "{doubt}");
}

#[test]
fn preconditioning_states_the_wear_and_leaves_nothing() {
    let ended = run(&["--precondition=16MiB"], &format!("{SHORT}{ALONE}"));
    ended.assert_data_is_gone();
    if DeviceFacts::capture(&std::env::temp_dir()).is_none() {
        assert!(ended.errors.contains("needs a directory on a block device"), "{}", ended.errors);
        return;
    }
    assert!(ended.errors.contains("writing 0.03 GB, which wears the drive"), "{}", ended.errors);
    let result = ended.result();
    let ballast = &result.environment.to_json()["data_directories"][0]["preconditioning"];
    assert_eq!(ballast["ballast_bytes"], 16 << 20);
    let driver = result.cells[0].repeats[0].nodes.last().unwrap();
    assert!(driver.process["written_bytes"].as_u64() >= Some(32 << 20), "{driver:?}");
}

#[test]
fn a_cell_that_never_fills_its_buffers_reports_its_last_window_as_a_burst() {
    let load = "warmup = '0s'\nrepeats = 1\nduration = 'steady'\nsteady_round = '1s'\nduration_max = '10s'";
    let ended = run(&[], &format!("name = 't'\nmatrix.rate = '200/s'\n{ALONE}[load]\n{load}"));
    assert_eq!(ended.status, Some(5), "{}", ended.errors);
    assert!(ended.report().contains("INCONCLUSIVE: the steady state"), "{}", ended.report());
    let cell = &ended.result().cells[0];
    let verdict = cell.steady_state.as_ref().unwrap();
    assert_eq!((verdict.state.as_str(), verdict.crossed.len()), ("burst", 0));
    let discarded = ended.errors.matches("not steady after").count();
    assert_eq!(verdict.windows[0].warmup_s, 5.0 * discarded as f64);
    assert_eq!((cell.counts.due_records, cell.counts.acknowledged_records), (1_000, 1_000));
    assert_eq!(
        (cell.timeline[0].metric.as_str(), cell.timeline[0].values.len()),
        ("dirty_bytes", 5)
    );
}
