use std::fs;
use std::path::Path;

use serde_json::json;

use super::{append, entry};
use crate::analysis::history::entry::{Entry, EntryError};
use crate::analysis::history::file::{LINE_BYTES_MAX, load, path, workloads};
use crate::analysis::results::folder;
use crate::analysis::results::schema::{RunResult, Status};

#[test]
fn runs_are_appended_once_and_read_by_time() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().join("history");
    assert!(append(&folder, &entry(3, 100.0)).unwrap());
    let file = path(&folder, "nightly").unwrap();
    let before = fs::read(&file).unwrap();
    assert!(append(&folder, &entry(1, 100.0)).unwrap());
    assert!(!append(&folder, &entry(3, 100.0)).unwrap(), "it is there already");
    let after = fs::read(&file).unwrap();
    assert!(after.starts_with(&before), "only ever appended to");
    assert_eq!(after.iter().filter(|byte| **byte == b'\n').count(), 2);
    let history = load(&file).unwrap();
    assert_eq!(history.entries, [entry(1, 100.0), entry(3, 100.0)]);
    assert!(history.complaints.is_empty());
    assert_eq!(workloads(&folder).unwrap(), ["nightly"]);
}

#[test]
fn a_torn_line_is_complained_about_and_harms_no_other() {
    let folder = tempfile::tempdir().unwrap();
    append(folder.path(), &entry(0, 100.0)).unwrap();
    let file = path(folder.path(), "nightly").unwrap();
    let whole = fs::read_to_string(&file).unwrap();
    fs::write(&file, format!("{whole}{}", &whole[..whole.len() / 2])).unwrap();
    append(folder.path(), &entry(1, 100.0)).unwrap();
    let mut old = serde_json::to_value(entry(2, 100.0)).unwrap();
    old["history_version"] = json!(0);
    fs::write(&file, format!("{}{old}\n", fs::read_to_string(&file).unwrap())).unwrap();
    let history = load(&file).unwrap();
    assert_eq!(history.entries, [entry(0, 100.0), entry(1, 100.0)]);
    assert_eq!(history.complaints.len(), 2);
    assert!(history.complaints[0].contains("nightly.jsonl:2: not a line of history"));
    assert!(history.complaints[1].contains(":4: history_version = 0"));
}

#[test]
fn a_byte_that_is_no_text_damages_its_own_line_only() {
    let folder = tempfile::tempdir().unwrap();
    (0..3).for_each(|day| assert!(append(folder.path(), &entry(day, 100.0)).unwrap()));
    let file = path(folder.path(), "nightly").unwrap();
    let mut bytes = fs::read(&file).unwrap();
    let second = bytes.iter().position(|byte| *byte == b'\n').unwrap() + 1;
    bytes[second + 3] = 0xff;
    fs::write(&file, bytes).unwrap();
    let history = load(&file).unwrap();
    assert_eq!(history.entries, [entry(0, 100.0), entry(2, 100.0)]);
    assert_eq!(history.complaints.len(), 1);
    assert!(history.complaints[0].contains("nightly.jsonl:2: not a line of history"));
}

#[test]
fn joined_copies_of_a_history_count_each_run_once() {
    let folder = tempfile::tempdir().unwrap();
    // The two runs differ only in their id.
    let twin = Entry { run_id: "twin".to_owned(), ..entry(0, 100.0) };
    for entry in [&entry(0, 100.0), &twin] {
        append(folder.path(), entry).unwrap();
    }
    let file = path(folder.path(), "nightly").unwrap();
    let copy = format!("\u{feff}{}", fs::read_to_string(&file).unwrap());
    fs::write(&file, copy.repeat(3)).unwrap();
    let history = load(&file).unwrap();
    assert_eq!((history.entries, history.complaints), (vec![entry(0, 100.0), twin], Vec::new()));
}

#[test]
fn a_line_beyond_the_limit_is_neither_read_nor_written() {
    let folder = tempfile::tempdir().unwrap();
    let file = path(folder.path(), "nightly").unwrap();
    let padded = |day: usize, bytes: usize| {
        let line = json!(entry(day, 100.0)).to_string();
        format!("{}{line}\n", " ".repeat(bytes.saturating_sub(line.len())))
    };
    fs::write(&file, padded(0, LINE_BYTES_MAX + 9) + &padded(1, LINE_BYTES_MAX) + &padded(2, 0))
        .unwrap();
    let history = load(&file).unwrap();
    assert_eq!(history.entries, [entry(1, 100.0), entry(2, 100.0)]);
    assert!(matches!(&history.complaints[..], [only] if only.contains(":1: not a line")));

    let huge = Entry { commit: "c".repeat(LINE_BYTES_MAX), ..entry(3, 100.0) };
    assert!(append(&folder.path().join("other"), &huge).is_err());
}

#[test]
fn many_invalid_lines_get_few_short_warnings() {
    let folder = tempfile::tempdir().unwrap();
    let file = path(folder.path(), "nightly").unwrap();
    fs::write(&file, format!("\"{}\"\n", "x".repeat(1_000)).repeat(1_000)).unwrap();
    let complaints = load(&file).unwrap().complaints;
    assert_eq!(complaints.len(), 6);
    assert!(complaints[5].ends_with("skipped 995 more invalid lines"), "{complaints:?}");
    assert!(complaints.iter().all(|complaint| complaint.len() < 500));
}

#[test]
fn a_workload_name_cannot_leave_the_folder() {
    let folder = tempfile::tempdir().unwrap();
    for name in ["../outside", "a/b", ""] {
        let run = Entry { workload: name.to_owned(), ..entry(0, 100.0) };
        assert!(append(&folder.path().join("history"), &run).is_err(), "{name}");
    }
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    assert!(path(folder.path(), "/absolute").is_err() && path(folder.path(), "a copy..1").is_ok());
}

#[test]
fn the_control_characters_of_a_stored_line_are_escaped() {
    let (folder, text) = (tempfile::tempdir().unwrap(), "é\n\u{1b}\u{2028}");
    let with_texts = |text: &str| {
        let mut run = Entry { commit: text.to_owned(), ..entry(0, 100.0) };
        run.workload_settings.insert(text.to_owned(), text.to_owned());
        run.cells[0].name = text.to_owned();
        run
    };
    append(folder.path(), &with_texts(text)).unwrap();
    let history = load(&path(folder.path(), "nightly").unwrap()).unwrap();
    assert_eq!(history.entries, [with_texts(r"é\n\u{1b}\u{2028}")]);
}

#[test]
fn no_file_is_an_empty_history() {
    let folder = tempfile::tempdir().unwrap();
    assert!(load(&path(folder.path(), "none").unwrap()).unwrap().entries.is_empty());
    assert!(workloads(&folder.path().join("none")).unwrap().is_empty());
}

fn stored() -> RunResult {
    folder::load(Path::new("fixtures/results/v1/paced.json")).unwrap()
}

#[test]
fn a_result_gives_its_figures_with_intervals() {
    let result = stored();
    let entry = Entry::new(&result, "abc").unwrap();
    assert_eq!((entry.commit.as_str(), entry.cells.len()), ("abc", result.cells.len()));
    let p50 = &entry.cells[0].figures[0];
    assert_eq!((p50.name.as_str(), p50.unit.as_str()), ("acknowledged p50", "ns"));
    let stored_p50 = result.cells[0].latency.acknowledged.percentiles_ns["p50"] as f64;
    assert!((p50.value / stored_p50 - 1.0).abs() < 0.002, "{p50:?} for {stored_p50}");
    let (low, high) = p50.interval.unwrap();
    assert!(low < p50.value && p50.value < high);
    let rate = entry.cells[0].figures.last().unwrap();
    assert_eq!((rate.name.as_str(), rate.bigger_is_better), ("rate", true));
}

#[test]
fn a_new_version_continues_the_series_and_a_new_device_begins_one() {
    let base = Entry::new(&stored(), "a").unwrap();
    let mut newer = stored();
    let mut environment = newer.environment.to_json();
    environment["version"] = json!("99.0.0");
    newer.environment = environment.into();
    newer.environment.fingerprint = "ffffffffffffffff".into();
    assert_eq!(Entry::new(&newer, "b").unwrap().machine, base.machine);
    let mut moved = stored();
    moved.environment.device.name = "nvme9".into();
    assert_ne!(Entry::new(&moved, "b").unwrap().machine, base.machine);
    let mut other = stored();
    other.cells[0].factors.rate_per_s = Some(1);
    let other = Entry::new(&other, "b").unwrap();
    assert_ne!(other.cells[0].settings, base.cells[0].settings);
    assert_eq!(other.cells[1].settings, base.cells[1].settings);
}

#[test]
fn what_was_slowed_down_or_never_ended_has_no_place() {
    let mut slowed = stored();
    slowed.workload.load.insert("injected_slowdown".to_owned(), json!(0.15));
    assert!(matches!(Entry::new(&slowed, "a"), Err(EntryError::SlowedDown)));
    let mut partial = stored();
    partial.cells.iter_mut().for_each(|cell| cell.status = Status::Partial);
    assert!(matches!(Entry::new(&partial, "a"), Err(EntryError::Empty)));
    let mut half = stored();
    half.cells[0].status = Status::Partial;
    assert_eq!(Entry::new(&half, "a").unwrap().cells.len(), half.cells.len() - 1);
}
