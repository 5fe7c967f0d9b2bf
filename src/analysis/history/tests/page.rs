//! Tests the events, titles and charts of the HTML trend report.

use super::gate::judged;
use super::{entry, page_of, series_of};
use crate::analysis::history::entry::{Entry, EntryCell};
use crate::analysis::history::events::Overview;
use crate::analysis::history::timeline::Timeline;
use crate::analysis::history::{text, titles};

/// A run of commit `c{index}`, with a cell for each durability mode and its p50 in microseconds.
fn run(index: usize, modes: &[(&str, f64)]) -> Entry {
    let cell = |&(mode, p50_us): &(&str, f64)| EntryCell {
        name: format!("acks=all {mode}"),
        settings: mode.to_owned(),
        ..entry(index, p50_us * (1.0 + (index % 3) as f64 / 100.0)).cells.remove(0)
    };
    let cells = modes.iter().map(cell).collect();
    let started_at = format!("2026-01-01T{:02}:{:02}:00Z", index / 60, index % 60);
    Entry { commit: format!("c{index}"), started_at, cells, ..entry(index, 0.0) }
}

/// Turns `run` into a run of another CI job with `settings`, by appending `job` to its cells'
/// digests and its start time.
fn job(mut run: Entry, job: &str, settings: &[(&str, &str)]) -> Entry {
    run.cells.iter_mut().for_each(|cell| cell.settings.push_str(job));
    run.started_at.push_str(job);
    run.workload_settings =
        settings.iter().map(|&(key, value)| (key.into(), value.into())).collect();
    run
}

/// The line of each event, newest first.
fn lines(runs: &[Entry]) -> Vec<String> {
    let trends = series_of(runs);
    let overview = Overview::of(&trends);
    let line =
        |(_, event)| format!("{}: {}", text::when(&overview, event), text::what(&overview, event));
    overview.newest_first().map(line).collect()
}

fn cell_titles(runs: &[Entry]) -> Vec<String> {
    let mut titles: Vec<String> =
        titles::of(&series_of(runs)).into_iter().map(|title| title.whole).collect();
    titles.dedup();
    titles
}

fn level(index: usize, step_at: usize, before: f64, after: f64) -> f64 {
    if index < step_at { before } else { after }
}

#[test]
fn steps_at_one_commit_share_a_line_and_steps_at_the_next_commit_do_not() {
    let history = |fsync_at: usize| -> Vec<Entry> {
        let modes = |index| {
            let fsync = level(index, fsync_at, 1_000.0, 500.0);
            run(index, &[("page-cache", level(index, 9, 100.0, 150.0)), ("fsync", fsync)])
        };
        (0..21).map(modes).collect()
    };
    let worse = "worse by 50 % in acknowledged p50 and acknowledged p99, for acks=all page-cache";
    let better = "better by 50 % in acknowledged p50 and acknowledged p99, for acks=all fsync";
    assert_eq!(lines(&history(9)), [format!("between c8 and c9 on 2026-01-01: {worse}; {better}")]);
    assert_eq!(
        lines(&history(10)),
        [
            format!("between c9 and c10 on 2026-01-01: {better}"),
            format!("between c8 and c9 on 2026-01-01: {worse}")
        ]
    );
}

/// A history of `count` runs and two cells whose latencies double at run `count / 2`, except that
/// `p99` gives the factor of the p99 of fsync in each run.
fn with_own_p99(count: usize, p99: impl Fn(usize) -> f64) -> Vec<Entry> {
    let modes = |index: usize| {
        let p50_us = level(index, count / 2, 100.0, 200.0);
        let mut run = run(index, &[("page-cache", p50_us), ("fsync", p50_us)]);
        let figures = run.cells[1].figures.iter_mut();
        for figure in figures.filter(|figure| figure.name == "acknowledged p99") {
            figure.value *= p99(index) * 100.0 / p50_us;
        }
        run
    };
    (0..count).map(modes).collect()
}

#[test]
fn a_single_step_one_run_off_joins_the_step_of_its_cell_and_keeps_its_own_range() {
    let stepping = |at, to| with_own_p99(24, move |index| level(index, at, 1.0, to));
    let runs = stepping(11, 2.0);
    let [line] = &lines(&runs)[..] else { panic!("{:?}", lines(&runs)) };
    assert!(line.starts_with("between c11 and c12"), "{line}");
    let text = text::render("nightly", &series_of(&runs));
    assert_eq!(text.matches("between c10 and c11").count(), 1, "{text}");
    // A step in the p99 is listed as a separate event if it is two runs away from the step in the
    // other metrics, or goes in the opposite direction.
    assert_eq!([lines(&stepping(10, 2.0)).len(), lines(&stepping(11, 0.5)).len()], [2, 2]);
}

#[test]
fn a_short_drift_across_a_step_of_its_cell_joins_that_step_and_a_long_one_does_not() {
    let drifting = |count| with_own_p99(count, move |index| 2f64.powf(index as f64 / count as f64));
    let runs = drifting(16);
    let [line] = &lines(&runs)[..] else { panic!("{:?}", lines(&runs)) };
    assert!(line.starts_with("between c7 and c8"), "{line}");
    let text = text::render("nightly", &series_of(&runs));
    assert_eq!(text.matches("as a drift over").count(), 1, "{text}");
    let lines = lines(&drifting(60));
    assert!(lines.len() == 2 && lines[1].starts_with("drift from"), "{lines:?}");
}

#[test]
fn only_a_change_for_the_worse_is_a_warning_on_the_page() {
    for (after, warnings) in [(200.0, 1), (50.0, 0)] {
        let step = |index| run(index, &[("fsync", level(index, 9, 100.0, after))]);
        let runs: Vec<Entry> = (0..18).map(step).collect();
        let page = page_of(&runs);
        assert!(page.contains("id=\"change-1\""), "{page}");
        assert_eq!(page.matches("class=\"notes\"").count(), warnings, "{page}");
    }
}

#[test]
fn a_series_that_skipped_runs_joins_the_step_that_lies_in_its_gap() {
    let modes = |index: usize| {
        let p50_us = level(index, 12, 100.0, 200.0);
        let count = if (10..15).contains(&index) { 1 } else { 2 };
        run(index, &[("page-cache", p50_us), ("fsync", p50_us)][..count])
    };
    let runs: Vec<Entry> = (0..24).map(modes).collect();
    let [line] = &lines(&runs)[..] else { panic!("{:?}", lines(&runs)) };
    assert!(line.starts_with("between c11 and c12") && line.ends_with("acks=all fsync"), "{line}");
    let text = text::render("nightly", &series_of(&runs));
    assert_eq!(text.matches("between c9 and c15").count(), 2, "{text}");
}

#[test]
fn the_jobs_of_a_matrix_share_a_slot_and_repeated_runs_of_a_commit_do_not() {
    let jobs = |index: usize| {
        let mut run = run(index, &[("fsync", level(index, 9, 100.0, 200.0))]);
        "same".clone_into(&mut run.commit);
        ["a", "b"].map(|name| job(run.clone(), name, &[("load.client_id", name)]))
    };
    let runs: Vec<Entry> = (0..18).flat_map(jobs).collect();
    assert_eq!(Timeline::of(&series_of(&runs)).slots.len(), 18);
    let [line] = &lines(&runs)[..] else { panic!("{:?}", lines(&runs)) };
    assert!(line.starts_with("at the unchanged commit same"), "{line}");
}

#[test]
fn titles_name_the_settings_that_differ_and_no_others() {
    let titles = |one: &[(&str, &str)], other: &[(&str, &str)]| {
        let common = [("cluster.brokers", "3")];
        cell_titles(&[("a", one), ("b", other)].map(|(name, settings)| {
            job(run(0, &[("fsync", 100.0)]), name, &[&common, settings].concat())
        }))
    };
    let expected = |remarks: [&str; 2]| remarks.map(|remark| format!("acks=all fsync ({remark})"));
    assert_eq!(
        titles(&[("load.linger", "0s")], &[("load.linger", "5ms")]),
        expected(["load.linger=0s", "load.linger=5ms"])
    );
    assert_eq!(
        titles(
            &[("matrix.record_bytes", "[100]"), ("matrix.durability", r#"["fsync"]"#)],
            &[("matrix.record_bytes", "[1024]"), ("matrix.durability", r#"["direct"]"#)]
        ),
        expected(["record_bytes=100", "record_bytes=1024"])
    );
    assert_eq!(titles(&[], &[("topic", "orders")]), expected(["no topic", "topic=orders"]));
    assert_eq!(
        titles(&[], &[]),
        expected(["settings of 2026-01-01T00:00:00Za", "settings of 2026-01-01T00:00:00Zb"])
    );
}

#[test]
fn a_setting_that_changed_within_a_series_is_not_named() {
    let runs = [("fsync", "1"), ("fsync", "2"), ("direct", "1")]
        .map(|(mode, threads)| job(run(0, &[(mode, 100.0)]), "", &[("load.threads", threads)]));
    assert_eq!(cell_titles(&runs), ["acks=all fsync", "acks=all direct"]);
}

#[test]
fn modes_share_a_chart_only_if_their_settings_and_machine_agree() {
    let charts = |runs: &[Entry]| {
        let page = page_of(runs);
        (page.matches("<figure class=\"trend").count(), page)
    };
    let [cached, synced] = [run(0, &[("page-cache", 60.0)]), run(1, &[("fsync", 2_000.0)])];
    let (count, page) = charts(&[cached.clone(), synced.clone()]);
    assert_eq!(count, 3);
    assert!(page.contains("<h2>acks=all</h2>") && page.contains("latency, logarithmic"), "{page}");
    assert_eq!(page.matches("AMD EPYC").count(), 1);

    let lingering = job(synced.clone(), "", &[("load.linger", "<5ms>")]);
    let (count, page) = charts(&[job(cached.clone(), "", &[("load.linger", "0s")]), lingering]);
    assert_eq!(count, 6);
    assert!(page.contains("<h2>acks=all (load.linger=&lt;5ms&gt;)</h2>"), "{page}");
    assert!(!page.contains("<5ms>") && !page.contains("latency, logarithmic"), "{page}");

    let mut runs = [cached, synced];
    for (run, disk) in runs.iter_mut().zip(["a", "b"]) {
        disk.clone_into(&mut run.machine);
        run.machine_facts.insert("device.model".to_owned(), disk.to_owned());
    }
    let (count, page) = charts(&runs);
    assert_eq!(count, 6);
    assert!(page.contains("<h2>acks=all (machine 2)</h2>"), "{page}");
    assert!(page.contains("vda (device.model=b)"), "{page}");
}

#[test]
fn each_point_has_its_commit_date_and_value_and_the_axis_has_at_most_fourteen_commits() {
    for (count, labels) in [(1, 1), (14, 14), (15, 8), (120, 14)] {
        let mut runs: Vec<Entry> =
            (0..count).map(|index| run(index, &[("fsync", 100.0)])).collect();
        runs[count - 1].commit = "nightly-2026-03-11-<é>".to_owned();
        let page = page_of(&runs);
        assert_eq!(page.matches("</title></circle>").count(), 3 * count);
        assert_eq!(page.matches("<svg class=\"x\"").count(), 3 * labels);
        assert!(page.contains(">…6-03-11-") && !page.contains("<é>"), "{page}");
        let hover = "<title>fsync: 101 us\nc1\n2026-01-01T00:01:00Z</title>";
        assert_eq!(page.contains(hover), count > 1, "{page}");
    }
}

#[test]
fn only_a_rerun_of_an_older_commit_is_a_hollow_dot() {
    let mut runs: Vec<Entry> = (0..4).map(|index| run(index, &[("fsync", 100.0)])).collect();
    runs[2].ancestor_of = Some("c1".to_owned());
    let page = page_of(&runs);
    let hollow: Vec<&str> = page.split("fill-opacity=\"0\"").skip(1).collect();
    assert_eq!(hollow.len(), 3, "one in each chart");
    for dot in hollow {
        let (hover, _) = dot.split_once("</title>").unwrap();
        assert!(hover.contains("\nc2\n") && hover.ends_with("rerun of an older commit"), "{hover}");
    }
}

#[test]
fn a_long_series_is_thinned_out_but_keeps_its_spikes_and_its_recent_runs() {
    let p50_us = |index| if index == 77 { 900.0 } else { 100.0 };
    let runs: Vec<Entry> = (0..920).map(|index| run(index, &[("fsync", p50_us(index))])).collect();
    let page = page_of(&runs);
    assert_eq!(page.matches("</title></circle>").count(), 3 * (120 + 3 * 80));
    assert!((800..920).chain([77]).all(|index| page.contains(&format!("\nc{index}\n"))));
}

#[test]
fn the_page_begins_with_the_latest_outcome_and_the_chart_that_failed() {
    let with_rate = |index: usize, rate: f64| {
        let mut run = run(index, &[("page-cache", 100.0), ("fsync", 100.0)]);
        run.cells[1].name = "acks=1 fsync".to_owned();
        run.cells[1].figures[3].value = rate;
        run
    };
    let mut runs = Vec::new();
    let mut night = |run: Entry| {
        runs.push(judged(&runs, &run).noted_in(run));
        page_of(&runs)
    };
    assert!(night(with_rate(0, 2_000.0)).contains("c0 on 2026-01-01, was not compared"));
    (1..4).for_each(|index| drop(night(with_rate(index, 2_000.0))));
    let disturbances = vec!["vda was busy".to_owned()];
    let page = night(Entry { disturbances, ..with_rate(4, 500.0) });
    let order = [
        "c4 on 2026-01-01, failed with a REGRESSION in 1 metric",
        "Disturbed: vda was busy",
        "Failed: acks=1 fsync: rate",
        "<h2>acks=1</h2>",
        "<figcaption>rate",
        "c4 (failed)",
        "<figcaption>acknowledged p50",
        "<h2>acks=all</h2>",
    ];
    assert!(order.map(|text| page.find(text).expect(text)).is_sorted(), "{page}");

    let page = night(with_rate(5, 2_000.0));
    assert!(page.find("<h2>acks=all</h2>") < page.find("<h2>acks=1</h2>"));
    assert_eq!((page.matches("class=\"failed\"").count(), page.contains("REGRESSION")), (1, false));
    runs[4].accepted = true;
    assert!(!page_of(&runs).contains("class=\"failed\""));
}

#[test]
fn a_chart_with_a_step_comes_before_the_steady_ones() {
    let page = page_of(&with_own_p99(24, |index| level(index, 18, 1.0, 3.0)));
    let order = ["acknowledged p99", "acknowledged p50", "rate"];
    assert!(order.map(|name| page.find(&format!("<figcaption>{name}")).unwrap()).is_sorted());
}
