use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::json;

use super::drive::probed;
use super::{assert_says, details_of, printed_summary, survey};
use crate::analysis::report::stalls::shares_text;
use crate::analysis::results::measured::latency;
use crate::analysis::results::procedure::Procedure;
use crate::analysis::results::schema::{Cell, Counts, Interval, Status};
use crate::analysis::results::stalls::{Cause, Pauses, Shares, Stall};
use crate::analysis::results::steady::SteadyWindow;
use crate::runtime::measure::environment::Fact;
use crate::runtime::measure::histogram::LatencyHistogram;
use crate::studies::shared::budget::WriteCap;
use crate::studies::shared::disk_probes::Drive;
use crate::studies::shared::feasible::foregone;
use crate::studies::shared::need::{Need, Outcome};
use crate::studies::shared::pool::Pool;
use crate::studies::shared::questions::answer;
use crate::studies::shared::slices::Slice;
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::system::System;
use crate::studies::shared::tail::Tail;

/// Builds a required load of 10,000 records per second.
pub(crate) fn need(p99_ms: f64) -> Need {
    Need {
        bytes_per_s: 10_240_000.0,
        p99_ms: Some(p99_ms),
        end_to_end_p99_ms: None,
        partitions: None,
        linger_us: None,
        setup: Default::default(),
        record_bytes: 1024,
        acks: "all".to_owned(),
        durability: vec!["fsync".to_owned()],
        system: System::Ackmark,
    }
}

/// Builds a slice of 1,000 records, of which `stalled` take 100 ms and the others 1 ms.
fn slice(rate_per_s: f64, achieved_share: f64, stalled: u64) -> Slice {
    let mut histogram = LatencyHistogram::new();
    histogram.record_n_ns(1_000_000, 1_000 - stalled);
    histogram.record_n_ns(100_000_000, stalled);
    Slice {
        durability: "fsync".to_owned(),
        rate_per_s,
        achieved_per_s: rate_per_s * achieved_share,
        missing_records: 0,
        latency: latency(&histogram),
        slowest_stage: None,
        contamination: json!({}),
    }
}

#[test]
fn a_tail_is_that_of_all_records_not_the_median_of_the_slices() {
    let slices: Vec<_> =
        (0..10).map(|index| slice(1.0, 1.0, if index < 2 { 60 } else { 0 })).collect();
    let pool = Pool::of(&slices);
    assert_eq!(pool.quantile_ms(0.99).map(f64::round), Some(100.0));
    assert_eq!(pool.quantile_ms(0.98).map(f64::round), Some(1.0));
    assert!(pool.supports(0.99) && !pool.supports(0.9999));
}

/// Makes `cell` a run of 10,000 records per second that take 1 ms each, except that each second
/// begins with the pause in `pauses_ms`.
pub(super) fn fill(cell: &mut Cell, pauses_ms: &[u64]) {
    const MS: u64 = 1_000_000;
    cell.repeats.truncate(1);
    let repeat = &mut cell.repeats[0];
    let mut all = LatencyHistogram::new();
    repeat.intervals.clear();
    for (second, &pause) in (0..).zip(pauses_ms) {
        all.record_n_ns(MS, 10 * (1_000 - pause));
        (1..=pause).for_each(|ms| all.record_n_ns(ms * MS, 10));
        let [p50_ns, p99_ns, max_ns] =
            [500, 10, 0].map(|rank| Some(pause.saturating_sub(rank).max(1) * MS));
        repeat.intervals.push(Interval { second, records: 10_000, p50_ns, p99_ns, max_ns });
    }
    let records = all.count();
    repeat.counts = Counts {
        due_records: records,
        acknowledged_records: records,
        consumed_records: records,
        ..Counts::default()
    };
    repeat.measured_s = pauses_ms.len() as f64;
    repeat.achieved_per_s = 1e4;
    repeat.acknowledged = latency(&all);
    repeat.contamination = json!({});
    cell.rate.asked_per_s = Some(1e4);
    cell.isr = None;
}

/// Builds a verdict on `mode` with a p99 limit of 30 ms, from a run of 120 s with a pause of
/// `pause_ms` once in `every_s`.
pub(super) fn verdict(mode: &str, pause_ms: u64, every_s: u64) -> Survey {
    let mut survey = survey(|cells| {
        cells.truncate(1);
        mode.clone_into(&mut cells[0].factors.durability);
        fill(
            &mut cells[0],
            &(0..120).map(|at| if at % every_s == 0 { pause_ms } else { 0 }).collect::<Vec<_>>(),
        );
    });
    let workload = &mut survey.results[0].workload;
    workload.load.insert("duration".to_owned(), json!("2m"));
    workload.cluster.insert("segment_bytes".to_owned(), json!(16 << 20));
    survey.record.need = Some(Need { durability: vec![mode.to_owned()], ..need(30.0) });
    survey.record.modes = vec![mode.to_owned()];
    survey.record.drive = probed(&[200.0, 200.0]);
    survey
}

pub(super) fn assert_is(survey: &Survey, outcome: Outcome, phrases: &[&str]) {
    assert_says(survey, phrases);
    super::one_limit::assert_one_limit(survey, &answer(survey));
    assert_eq!(answer(survey).verdict.map(|verdict| verdict.outcome), Some(outcome), "{phrases:?}");
}

/// Returns what the records of the first mode were seen to wait for.
pub(super) fn symptom_of(survey: &Survey) -> String {
    let mode = answer(survey).verdict.expect("a verdict").modes.remove(0);
    mode.run.and_then(|run| run.decision.symptom).expect("a symptom")
}

pub(super) fn observe(survey: &mut Survey, factor: &str) {
    let seen = json!({"factor": factor, "asked": "", "verdict": "differs", "detail": ""});
    survey.results[0].cells[0].observed.push(serde_json::from_value(seen).expect("an observation"));
}

/// Gives the run a stall of 59 ms and this `cause` in each second.
pub(super) fn blame(survey: &mut Survey, cause: Cause) {
    let cause = cause.name().to_owned();
    let stall = Stall { worst_ns: 59_000_000, records: 490, cause, ..Stall::default() };
    let cell = &mut survey.results[0].cells[0];
    cell.latency.acknowledged = cell.repeats[0].acknowledged.clone();
    cell.steady_state.get_or_insert_default().windows = vec![SteadyWindow {
        stalls: vec![stall; 120],
        stall_threshold_ns: Some(10_000_000),
        ..SteadyWindow::default()
    }];
}

#[test]
fn stalls_that_come_with_rolls_do_not_fail_a_run_whose_segments_were_scaled_down() {
    for (cause, outcome) in [
        (Cause::RollFlush, Outcome::Inconclusive),
        (Cause::SegmentWait, Outcome::Inconclusive),
        (Cause::Discard, Outcome::Inconclusive),
        (Cause::Device, Outcome::Fails),
    ] {
        let mut survey = verdict("fsync", 59, 1);
        blame(&mut survey, cause);
        assert_is(&survey, outcome, &["of the records took over 30 ms"]);
    }
}

#[test]
fn stalls_and_not_records_are_the_events_that_decide() {
    let calm = ["HOLDS: 10 MB/s", "for 120 s", "rarer than one in 40 s", "scaled down to 16MiB"];
    assert_is(&verdict("fsync", 0, 1), Outcome::Holds, &calm);
    // These two runs have the same fraction of late records, in many stalls and in one.
    assert_is(&verdict("fsync", 39, 2), Outcome::Holds, &["0.50 % of the records"]);
    assert_is(
        &verdict("fsync", 629, 120),
        Outcome::Inconclusive,
        &["0.50 % of the records", "--budget 30m"],
    );
    assert_is(
        &verdict("fsync", 999, 15),
        Outcome::Fails,
        &["6.5 % of the records took over 30 ms"],
    );
}

#[test]
fn the_bounds_of_the_late_share_are_seldom_wrong() {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut survey = verdict("fsync", 0, 1);
    let cell = &mut survey.results[0].cells[0];
    // Both patterns of pauses put exactly 1 % of the records over 30 ms in the long run.
    for (chance, excess_ms) in [(0.05, 400), (0.5, 40)] {
        let mut holds = 0;
        let mut fails = 0;
        for _ in 0..100 {
            let pause = |_| {
                u64::from(random.random_bool(chance)) * (30 + random.random_range(0..=excess_ms))
            };
            fill(cell, &(0..120).map(pause).collect::<Vec<_>>());
            let late = Tail::of(cell).expect("records").late(30.5);
            holds += u32::from(late.at_most(1.0) <= 0.01);
            fails += u32::from(late.at_least(1.0) > 0.01);
        }
        assert!(holds <= 8 && fails <= 8, "{holds} held and {fails} failed");
    }
}

#[test]
fn a_backlog_that_grows_fails_and_a_stall_at_the_end_does_not() {
    let behind = |records: fn(u64) -> u64| {
        let mut survey = verdict("fsync", 0, 1);
        let repeat = &mut survey.results[0].cells[0].repeats[0];
        repeat.intervals.iter_mut().for_each(|second| second.records = records(second.second));
        repeat.achieved_per_s = (0..120).map(records).sum::<u64>() as f64 / 120.0;
        survey
    };
    assert_is(&behind(|_| 9_700), Outcome::Fails, &["acknowledged 97 %"]);
    assert_is(&behind(|_| 100), Outcome::Fails, &["--need 50/s"]);
    assert_is(&behind(|_| 1), Outcome::Fails, &["almost nothing got through"]);
    assert_is(&behind(|_| 9_900), Outcome::Inconclusive, &["1.2 s behind"]);
    assert_is(
        &behind(|at| if at < 116 { 10_000 } else { 0 }),
        Outcome::Inconclusive,
        &["4.0 s behind"],
    );
}

#[test]
fn a_load_that_followers_or_write_back_do_not_keep_up_with_never_holds() {
    let mut survey = verdict("fsync", 0, 1);
    survey.record.need = Some(Need { acks: "1".to_owned(), ..need(30.0) });
    assert_is(&survey, Outcome::Holds, &[]);
    survey.results[0].cells[0].repeats[0].counts.consumed_records /= 2;
    assert_is(&survey, Outcome::Fails, &["the consumers ended 60 s behind"]);
    observe(&mut survey, "followers");
    assert_is(&survey, Outcome::Fails, &["followers fell behind"]);

    let mut survey = verdict("page-cache", 0, 1);
    super::rolls::roll_every(&mut survey, 5);
    survey.record.need_write_back_s = Some(1.0);
    assert_is(&survey, Outcome::Holds, &[]);
    survey.record.need_write_back_s = Some(30.0);
    assert_is(&survey, Outcome::Fails, &["write-back ended 30 s after"]);
}

#[test]
fn a_late_driver_fails_no_load() {
    let mut survey = verdict("fsync", 999, 15);
    observe(&mut survey, "driver");
    assert_is(&survey, Outcome::Inconclusive, &["load generator itself was late"]);
}

#[test]
fn a_verdict_that_lacked_cpu_time_says_so() {
    for (contamination, words) in [
        (json!({"steal_percent": 50}), "at your load, over 10 % of CPU time was stolen"),
        (json!({"cgroup_throttled_us": 50_000}), "at your load, the control group's CPU quota"),
    ] {
        let mut survey = verdict("fsync", 999, 15);
        assert!(!details_of(&survey).contains("at your load"));
        survey.results[0].cells[0].repeats[0].contamination = contamination;
        // Steal time and a CPU quota are limits of the machine under test, so they do not excuse
        // the failure.
        assert_is(&survey, Outcome::Fails, &[words]);
    }
}

#[test]
fn a_named_mode_that_was_not_run_is_inconclusive() {
    let mut survey = verdict("page-cache", 0, 1);
    survey.record.need = Some(need(30.0));
    survey.record.modes.push("fsync".to_owned());
    assert_is(&survey, Outcome::Inconclusive, &["fsync is inconclusive: it was not run"]);
}

#[test]
fn what_is_known_beforehand_spends_no_budget() {
    let drive = probed(&[200.0]);
    let known = |bytes_per_s, drive: &Drive, budget_s, run_s| {
        let write_cap =
            Some(WriteCap { bytes: 1e9, run_bytes_per_s: 3.5 * bytes_per_s, fixed_bytes: 0.0 });
        let record =
            Record { drive: drive.clone(), budget_s, write_cap, ..verdict("fsync", 0, 1).record };
        let finding = foregone(&Need { bytes_per_s, ..need(30.0) }, &record, run_s)?;
        Some(format!("{}: {}", finding.outcome.name(), finding.advice?))
    };
    assert_eq!(known(3e6, &drive, 40.0, 26.0), None);
    assert_eq!(known(20_480.0, &drive, 30.0, 20.0).as_deref(), Some("inconclusive: --budget 80s"));
    assert_eq!(
        known(20_480.0, &drive, 80.0, crate::studies::shared::budget::verdict_s(80.0, &need(30.0))),
        None
    );
    assert_eq!(known(5e7, &drive, 180.0, 4.0).as_deref(), Some("inconclusive: --max-write 3GB"));
    assert!(known(9e9, &drive, 180.0, 1.0).is_some_and(|warning| warning.starts_with("fails")));
    let memory = Drive { is_memory: true, ..drive };
    assert!(
        known(3e6, &memory, 180.0, 120.0)
            .is_some_and(|warning| warning.starts_with("inconclusive"))
    );
}

#[test]
fn only_a_failed_verdict_without_the_preset_shows_the_command_that_tries_it() {
    let out = "o".repeat(40);
    let words = ["ackmark", "survey", "--need", "10MB/s", "--out", &out, "--", "it's $here"];
    let [held, mut failed] = [0, 300].map(|pause_ms| {
        let mut survey = verdict("fsync", pause_ms, 1);
        survey.set_command(words.into_iter().map(str::to_owned));
        survey
    });
    let command =
        format!(r"ackmark survey --need 10MB/s --out {out} \ --set preset=fast -- 'it'\''s $here'");
    assert_is(&failed, Outcome::Fails, &[&command]);
    assert!(!printed_summary(&held).contains("preset"));
    failed.record.settings.insert("preset".to_owned(), "fast".to_owned());
    assert_says(&failed, &["(not Kafka; preset=fast)"]);
    assert!(!details_of(&failed).contains("--set preset=fast"));
}

#[test]
fn advice_raises_whichever_limit_keeps_the_run_short() {
    let mut survey = verdict("fsync", 629, 120);
    for (budget_s, bytes, advice) in [
        (180.0, 250e9, "--budget 30m"),
        (3_600.0, 5e9, "--max-write 46GB"),
        (180.0, 5e9, "--budget 30m --max-write 46GB"),
    ] {
        survey.record.budget_s = budget_s;
        survey.record.write_cap = Some(WriteCap { bytes, run_bytes_per_s: 30e6, fixed_bytes: 0.0 });
        assert_is(&survey, Outcome::Inconclusive, &[&format!("Next repeat with {advice}.")]);
    }
}

#[test]
fn other_processes_excuse_only_the_waits_that_they_can_cause() {
    for (cause, key, outcome) in [
        (Cause::Device, "other_cpu_percent", Outcome::Fails),
        (Cause::Device, "other_write_bytes_per_s", Outcome::Inconclusive),
        (Cause::OtherWriter, "timer_late_us", Outcome::Inconclusive),
        (Cause::MachinePaused, "other_cpu_percent", Outcome::Fails),
        (Cause::MachinePaused, "other_write_bytes_per_s", Outcome::Fails),
        (Cause::CpuContention, "other_cpu_percent", Outcome::Inconclusive),
        (Cause::CpuContention, "other_write_bytes_per_s", Outcome::Fails),
    ] {
        let mut survey = verdict("fsync", 59, 1);
        blame(&mut survey, cause);
        survey.results[0].cells[0].repeats[0].contamination = json!({key: 1e9});
        assert_is(&survey, outcome, &[cause.label()]);
    }
}

#[test]
fn a_trickle_of_other_writes_does_not_excuse_a_fast_drive() {
    for (speed, outcome) in [(500.0, Outcome::Inconclusive), (5_000.0, Outcome::Fails)] {
        let mut survey = verdict("fsync", 59, 1);
        blame(&mut survey, Cause::Device);
        survey.record.drive = probed(&[speed, speed]);
        survey.results[0].cells[0].repeats[0].contamination =
            json!({"other_write_bytes_per_s": 2e7});
        assert_is(&survey, outcome, &[Cause::Device.label()]);
    }
}

#[test]
fn a_verdict_gives_the_shares_and_the_p99_without_pauses_but_counts_all_records() {
    let mut survey = verdict("fsync", 59, 1);
    blame(&mut survey, Cause::MachinePaused);
    let cell = &mut survey.results[0].cells[0];
    cell.set_procedure(Procedure::UnbrokenRun);
    let mut rest = LatencyHistogram::new();
    rest.record_n_ns(2_000_000, cell.latency.acknowledged.count / 2);
    let window = &mut cell.steady_state.get_or_insert_default().windows[0];
    window.stalls[..30].iter_mut().for_each(|stall| stall.cause = "device".to_owned());
    window.pauses = Some(Pauses {
        watched_ns: 1_000,
        paused_ns: 44,
        unpaused_histogram_v2_deflate_base64: rest.to_base64(),
    });
    let phrases = [
        "over 30 ms: 75 % paused machine, 25 % slow device.",
        "paused 4.4 % of the time; p99",
        "ms, 2.0 without pauses",
    ];
    assert_is(&survey, Outcome::Fails, &phrases);
    assert_says(&survey, &["bare metal: may not be enough"]);

    rest.record_n_ns(40_000_000, rest.count() / 10);
    let window = &mut survey.results[0].cells[0].steady_state.get_or_insert_default().windows[0];
    window.pauses.get_or_insert_default().unpaused_histogram_v2_deflate_base64 = rest.to_base64();
    assert_says(&survey, &["bare metal: not enough; the p99 stays 40 ms"]);
}

#[test]
fn shares_add_up_however_many_causes_there_are() {
    let causes = [Cause::Device, Cause::MachinePaused, Cause::WriteBack, Cause::CpuContention];
    let shares = Shares(causes.into_iter().zip([0.265, 0.235, 0.07, 0.05]).collect());
    assert_eq!(
        shares_text("over 10 ms", &shares).unwrap(),
        "over 10 ms: 27 % slow device, 23 % paused machine, 50 % other"
    );
}

#[test]
fn no_stage_of_the_judge_uses_a_later_one() {
    let stages = [
        "backlog",
        "usage",
        "drive_use",
        "write_back",
        "queues",
        "account",
        "standstill",
        "wait",
        "windows",
        "lateness",
        "fetch_cycle",
        "differences",
        "evidence",
        "outcome",
        "shortfall",
        "limits",
        "decision",
        "max_throughput",
        "advice",
    ];
    let files = std::fs::read_dir("src/studies/shared/judge").unwrap().count();
    assert_eq!(files, stages.len() + 1, "every file but mod.rs must be a stage");
    for (at, stage) in stages.iter().enumerate() {
        let module = std::path::Path::new("src/studies/shared/judge").join(stage);
        let mut paths = match module.read_dir() {
            Ok(entries) => entries.map(|entry| entry.unwrap().path()).collect(),
            Err(_) => vec![module.with_extension("rs")],
        };
        paths.retain(|path| !path.ends_with("tests.rs"));
        let source: String =
            paths.iter().map(|path| std::fs::read_to_string(path).unwrap()).collect();
        for later in stages[at + 1..].iter().chain(&["findings", "questions", "terminal_summary"]) {
            assert!(!source.contains(&format!("{later}::")), "{stage} uses {later}");
        }
    }
}

#[test]
fn a_full_drive_is_named_with_the_sum_of_its_copies() {
    let mut survey = verdict("fsync", 900, 1);
    survey.record.drive = probed(&[8.0, 8.0]);
    survey.record.command = vec!["ackmark".to_owned()];
    let phrases = [
        "Limit drive bandwidth.",
        "3 copies of the load need 31 MB/s",
        "a drive for each broker: may not be enough. --need 4.0MB/s: may not be enough.",
    ];
    assert_is(&survey, Outcome::Fails, &phrases);
    assert!(!printed_summary(&survey).contains("preset"));
}

#[test]
fn distance_is_blamed_only_where_its_round_trips_explain_the_latency() {
    let mut survey = verdict("fsync", 300, 1);
    let distance = "Limit distance. A round trip between the nodes takes 100 ms";
    // The symptom is printed only if no limit is named, as in the last case.
    for (stage, round_trip, words, printed) in [
        ("follower_fetch_wait", "100ms", "mostly network round trips", distance),
        ("send", "100ms", "mostly network round trips", distance),
        ("follower_fetch_wait", "1ms", "mostly disk latency", "Limit drive syncs"),
        ("send", "1ms", "mostly waits for a CPU", "mostly waits for a CPU"),
    ] {
        let bands = json!([{"percentile": "p99", "from_ns": 0, "to_ns": 0, "count": 1, "mean_ns": {stage: 1}}]);
        survey.results[0].cells[0].stage_bands = serde_json::from_value(bands).expect("bands");
        survey.record.settings.insert("zone_rtt".to_owned(), round_trip.to_owned());
        assert_is(&survey, Outcome::Fails, &[printed]);
        assert!(symptom_of(&survey).contains(words), "{words}");
    }
}

#[test]
fn a_follower_that_a_roll_blocks_does_not_wait_for_a_cpu() {
    let mut survey = verdict("page-cache", 59, 1);
    let stages = json!({"follower_fetch_wait": 1});
    let band =
        json!({"percentile": "p99", "from_ns": 0, "to_ns": 0, "count": 1, "mean_ns": stages});
    survey.results[0].cells[0].stage_bands = vec![serde_json::from_value(band).expect("a band")];
    for (cause, words) in
        [(Cause::RollFlush, "a busy or blocked broker"), (Cause::CpuContention, "waits for a CPU")]
    {
        blame(&mut survey, cause);
        let run = answer(&survey).verdict.expect("a verdict").modes.remove(0).run.expect("a run");
        assert_eq!(run.slowest_stage.as_deref(), Some(words));
    }
}

#[test]
fn records_without_a_response_count_with_the_time_that_they_waited() {
    let mut survey = verdict("fsync", 20, 1);
    survey.results[0].cells[0].repeats[0].counts.unanswered_records = 1_200_000;
    assert_is(
        &survey,
        Outcome::Fails,
        &["1200000 got no response", " 117600+ 120000+ ", "+ or more"],
    );
    survey.results[0].cells[0].repeats[0].status = Status::Partial;
    assert_is(&survey, Outcome::Inconclusive, &["fsync 120 0 (", ") 10 20 "]);
}

#[test]
fn a_verdict_without_short_steps_has_an_unfinished_search() {
    let summary = serde_json::to_value(answer(&verdict("fsync", 0, 1))).expect("JSON");
    assert_eq!(summary["verdict"]["modes"][0]["is_search_unfinished"], true);
    let row = &summary["sections"][0]["tables"][0]["rows"][0];
    assert_eq!([&row["label"], &row["entries"][1]], ["fsync", "10 or more"]);
}

#[test]
fn the_ratio_of_a_lower_bound_is_a_bound_too() {
    let [exact, mut bound] = [verdict("fsync", 20, 1), verdict("fsync", 20, 1)];
    bound.results[0].cells[0].repeats[0].counts.failed_records = 1_200_000;
    let text = |base, new| crate::studies::shared::compare::compare(base, new, 0.05).text();
    assert!(text(&exact, &bound).contains("over 2.0x"));
    assert!(text(&bound, &exact).contains("under 0.50x"));
    assert!(!text(&bound, &bound).contains("1.0x"));
}

#[test]
fn a_paused_machine_fails_a_load_only_if_the_brokers_ran_on_it() {
    let mut survey = verdict("fsync", 59, 1);
    blame(&mut survey, Cause::MachinePaused);
    assert_is(&survey, Outcome::Fails, &[]);
    survey.results[0].environment.hosts = Fact::from_json(json!([{}]));
    assert_is(&survey, Outcome::Inconclusive, &["own machine held it up"]);
}
