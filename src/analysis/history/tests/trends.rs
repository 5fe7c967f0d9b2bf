use std::path::Path;

use serde_json::json;

use super::{append, entry, page_of, series_of};
use crate::analysis::history::file::{HistoryFile, load, path};
use crate::analysis::history::{entry::Entry, text};
use crate::analysis::results::folder;
use crate::analysis::results::schema::RunResult;
use crate::runtime::measure::environment::Fact;

/// Records twenty runs. `each` gives a run's p50 and its value of the machine fact `key`.
fn history(key: &str, each: impl Fn(usize) -> (f64, &'static str)) -> Vec<Entry> {
    let folder = tempfile::tempdir().unwrap();
    for index in 0..20 {
        let (level, value) = each(index);
        let mut run = entry(index, level + (index % 3) as f64);
        run.machine_facts.insert(key.to_owned(), value.to_owned());
        append(folder.path(), &run).unwrap();
    }
    load(&path(folder.path(), "nightly").unwrap()).unwrap().entries
}

#[test]
fn a_new_kernel_firmware_or_mount_option_is_marked_and_takes_the_blame() {
    for key in ["kernel.release", "device.firmware", "filesystem.mount_options"] {
        let runs = history(key, |at| if at < 12 { (100.0, "old") } else { (150.0, "<new>") });
        let trends = series_of(&runs);
        assert_eq!((trends.len(), trends[0].points.len()), (3, 20), "{key}");
        assert!(trends[0].steps.is_empty(), "{key}");
        let text = text::render("nightly", &trends);
        let line = format!("change of environment ({key} old -> <new>) on 2026-01-13: worse by");
        assert!(text.contains("worse by 50 %") && text.matches(&line).count() == 1, "{text}");
        let page = page_of(&runs);
        assert_eq!(page.matches("class=\"mark\"").count(), 3);
        assert!(!page.contains("<new>"));
    }
}

#[test]
fn other_hardware_and_alternating_kernels_stay_separate_series() {
    let halves = history("device.model", |at| (100.0, ["a", "b"][at / 10]));
    let pool = history("kernel.release", |at| (100.0, ["a", "b"][at % 2]));
    for runs in [halves, pool] {
        let trends = series_of(&runs);
        assert_eq!(trends.len(), 6);
        assert!(trends.iter().all(|trend| trend.environment_changes.is_empty()));
    }
}

#[test]
fn a_drift_names_no_commit_and_the_axes_have_dates_commits_and_round_values() {
    let mut runs = history("kernel.release", |at| (100.0 + 3.0 * at as f64, "a"));
    runs[19].commit = "<last>".to_owned();
    let trends = series_of(&runs);
    let text = text::render("nightly", &trends);
    assert!(text.contains("drift from 2026-01-01 to 2026-01-20: worse by"), "{text}");
    assert!(!text.contains("between"), "{text}");
    assert!(text.contains("over 20 runs from 2026-01-01 to 2026-01-20"), "{text}");
    let page = page_of(&runs);
    for label in
        ["commits from 2026-01-01 to 2026-01-20", "&#60;last&#62;", "50.0 us", "150 us", "1500"]
    {
        assert!(page.contains(&format!(">{label}</")), "{label}");
    }
}

fn stored() -> RunResult {
    let mut result = folder::load(Path::new("fixtures/results/v1/paced.json")).unwrap();
    result.cells.truncate(1);
    result
}

#[test]
fn a_share_of_the_saturation_is_one_series_whatever_it_resolves_to() {
    let settings = |rate_per_s, rate_percent| {
        let mut result = stored();
        let factors = &mut result.cells[0].factors;
        (factors.rate_per_s, factors.rate_percent) = (Some(rate_per_s), Some(rate_percent));
        Entry::new(&result, "c").unwrap().cells.remove(0).settings
    };
    assert_eq!(settings(1_000, 50), settings(500, 50));
    assert_ne!(settings(1_000, 50), settings(1_000, 80));
}

#[test]
fn clusters_have_separate_series_and_the_first_continues_an_earlier_release() {
    let folder = tempfile::tempdir().unwrap();
    let local = Entry::new(&stored(), "c").unwrap();
    let workload = local.workload.clone();
    let on = |address: &str, id: &str| {
        let mut result = stored();
        result.environment.cluster = Fact::from_json(json!({"bootstrap": address, "id": id}));
        Entry::new(&result, "c").unwrap()
    };
    let released = Entry { cluster: None, ..local.clone() };
    let runs = [released, on("a:1", "x"), on("b:1", "y"), local, on("a:2", "x")];
    for (index, mut run) in runs.into_iter().enumerate() {
        run.run_id = index.to_string();
        append(folder.path(), &run).unwrap();
    }
    let runs = load(&path(folder.path(), &workload).unwrap()).unwrap().entries;
    let first = |run: &Entry| runs.iter().position(|other| other.machine == run.machine);
    assert_eq!(runs.iter().filter_map(first).collect::<Vec<_>>(), [0, 0, 2, 3, 0]);
}

#[test]
fn a_recorded_run_can_be_accepted_later_and_counts_once() {
    let folder = tempfile::tempdir().unwrap();
    let run = |index: usize| entry(index, 100.0);
    (0..3).for_each(|index| assert!(append(folder.path(), &run(index)).unwrap()));
    let accept = || append(folder.path(), &Entry { accepted: true, ..run(1) }).unwrap();
    assert_eq!([accept(), accept()], [true, false]);
    let runs = load(&path(folder.path(), "nightly").unwrap()).unwrap().entries;
    assert_eq!(runs.iter().map(|run| run.accepted).collect::<Vec<_>>(), [false, true, false]);
    let mut again = run(1);
    let history = HistoryFile::open(folder.path(), "nightly").unwrap();
    assert_eq!(history.runs_before(&mut again, |_, _| None).len(), 1);
    assert!(again.accepted);
}

#[test]
fn only_commit_ids_are_abbreviated_and_two_runs_are_not_called_steady() {
    assert_eq!(text::commit(&"ab".repeat(20)), "abababababab");
    for label in ["nightly-2026-03-11", "20260311030000"] {
        assert_eq!(text::commit(label), label);
    }
    let page = page_of(&[entry(0, 100.0), entry(1, 200.0)]);
    assert!(page.contains("too short") && !page.contains("without a step"), "{page}");
}
