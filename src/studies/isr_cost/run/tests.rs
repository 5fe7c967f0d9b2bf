//! Tests how `isr-cost` divides its budget, and when it leaves the long outage out.

use super::*;
use crate::config::workload::Fetching;
use crate::studies::isr_cost::long_outage::load::{Adjustable, Cause};
use crate::studies::shared::request::Options;
use crate::studies::shared::system::System;

const AMPLE: Room = Room { cap_bytes: 250e9, free_bytes: 1 << 40 };

fn job(only: Option<Measurement>) -> Job {
    let choices = crate::studies::isr_cost::tests::choices(3, 2, &[]);
    let long = LongChoices {
        outage: Duration::from_secs(20),
        bytes_per_s: 50e6,
        partitions: 24,
        record_bytes: 1_024,
        system: System::Ackmark,
        fetching: Fetching::KAFKA,
        adjustable: Adjustable::Nothing,
        lowered: None,
    };
    Job { choices, long, incidents: Vec::new(), only, has_budget: true }
}

fn divided(job: &Job, budget_s: u64, room: Room) -> Result<Division> {
    let request = Request {
        directories: vec![".".into()],
        budget: Duration::from_secs(budget_s),
        earlier: None,
        executable: "ackmark".into(),
        options: Options::default(),
    };
    divide(&request, job, SyncTimes::default(), room, &RealMachine::unopened(&request))
}

/// Returns the short measurement's seconds, and the number of incidents that run.
fn parts(job: &Job, budget_s: u64) -> (u64, usize) {
    let division = divided(job, budget_s, AMPLE).unwrap();
    (division.short.unwrap().total.seconds as u64, division.long.len())
}

#[test]
fn the_long_outage_gets_only_the_time_that_the_short_measurement_leaves() {
    let both = job(None);
    assert_eq!(
        [180, 277, 278, 316, 317].map(|budget_s| parts(&both, budget_s)),
        [(180, 0), (277, 0), (180, 1), (180, 1), (180, 2)]
    );
    assert_eq!(parts(&both, 1_200), (903, 2));
    assert_eq!(parts(&job(Some(Measurement::ShortOutages)), 1_200), (1_200, 0));

    let mut slow = job(None);
    slow.choices.outage = Some(Duration::from_millis(600));
    slow.choices.controller_delays = Some([5, 25, 100].map(Duration::from_millis).to_vec());
    assert_eq!(parts(&slow, 300), (300, 0));
}

#[test]
fn default_controllers_give_way_to_the_budget_or_the_outage_and_named_ones_are_refused() {
    let planned = |job: &Job, budget_s| {
        let short = divided(job, budget_s, AMPLE).ok()?.short?;
        let delays = short.plan.slower_controllers.iter().map(|slower| slower.delay_ms);
        Some((delays.collect::<Vec<_>>(), short.note.unwrap_or_default()))
    };
    let mut job = job(None);
    for budget_s in [180, 360] {
        assert_eq!(planned(&job, budget_s), Some((vec![5, 25, 100], String::new())));
    }
    let note = "--budget left no room for commits of 5, 25 and 100 ms more.".to_owned();
    assert_eq!([planned(&job, 75), planned(&job, 30)], [Some((Vec::new(), note)), None]);

    job.choices.outage = Some(Duration::from_millis(200));
    let note = "--outage left no room for commits of 100 ms more.".to_owned();
    assert_eq!(planned(&job, 360), Some((vec![5, 25], note)));
    job.choices.controller_delays = Some(vec![Duration::from_millis(100)]);
    assert_eq!(planned(&job, 360), None);
    job.choices.outage = None;
    assert_eq!([planned(&job, 360), planned(&job, 75)], [Some((vec![100], String::new())), None]);
}

#[test]
fn a_timeout_is_refused_unless_an_incident_applies_it() {
    let mut job = job(None);
    assert!(divided(&job, 180, AMPLE).unwrap().long.is_empty());
    job.choices.settings.insert("replica_lag_time_max".to_owned(), "10s".to_owned());
    let error = divided(&job, 180, AMPLE).err().unwrap().to_string();
    assert!(error.starts_with("the long outage cannot be measured"), "{error}");
    assert_eq!(divided(&job, 360, AMPLE).unwrap().long.len(), 2);
}

#[test]
fn without_a_budget_the_short_measurement_keeps_its_three_minutes() {
    let mut job = Job { has_budget: false, ..job(None) };
    assert_eq!(parts(&job, 360), (180, 2));
    job.choices.replication_factor = 2;
    assert_eq!(parts(&job, 360), (180, 2));
    job.choices.min_isr = 1;
    assert_eq!(parts(&job, 360), (180, 1));
}

#[test]
fn a_default_incident_that_does_not_fit_is_left_out_and_a_named_one_is_refused() {
    let mut job = job(Some(Measurement::LongOutage));
    let notes = divided(&job, 120, AMPLE).unwrap().notes;
    assert!(notes[0].starts_with("The restart was left out: "), "{notes:?}");
    job.incidents = Incident::ALL.into();
    let error = divided(&job, 120, AMPLE).err().unwrap().to_string();
    assert!(error.ends_with("needs a --budget of at least 218s"), "{error}");
    assert_eq!(divided(&job, 218, AMPLE).unwrap().long.len(), 4);
}

#[test]
fn the_budget_that_a_note_names_has_room_for_the_long_outage() {
    let mut job = Job { has_budget: false, ..job(None) };
    job.choices.outage = Some(Duration::from_millis(500));
    job.long.outage = Duration::from_secs(60);
    let notes = divided(&job, 300, AMPLE).unwrap().notes;
    let (_, budget) = notes.last().unwrap().split_once("--budget of at least ").unwrap();
    job.has_budget = true;
    assert!(parts(&job, budget.trim_end_matches("s.").parse().unwrap()).1 > 0, "{notes:?}");
}

#[test]
fn what_leaves_the_long_outage_out_is_an_error_if_only_it_was_selected() {
    for (budget_s, room, phrase) in [
        (90, AMPLE, "needs a --budget of at least"),
        (300, Room { cap_bytes: 10e9, ..AMPLE }, "needs a --max-write of about"),
        (300, Room { cap_bytes: 5e9, ..AMPLE }, "; try --rate "),
        (300, Room { cap_bytes: 2e9, ..AMPLE }, "; try --rate "),
        (300, Room { free_bytes: 8_000_000_000, ..AMPLE }, "GB of free space, but DIR has 8.0 GB"),
    ] {
        let division = divided(&job(None), budget_s, room).unwrap();
        let note = division.notes.last().unwrap();
        assert!(division.long.is_empty() && note.contains(phrase), "{note}");
        let error = divided(&job(Some(Measurement::LongOutage)), budget_s, room).err().unwrap();
        assert!(error.to_string().contains(phrase), "{error}");

        // A rate that the message names must fit.
        let Some((_, rate)) = note.split_once("try --rate ") else { continue };
        let mut lighter = job(None);
        lighter.long.bytes_per_s = 1e6 * rate.trim_end_matches("MB/s.").parse::<f64>().unwrap();
        assert!(!divided(&lighter, budget_s, room).unwrap().long.is_empty(), "{note}");
    }
}

/// Returns a job without `--rate` and `--partitions`, whose workloads have `settings`.
fn open_job(settings: &[(&str, &str)]) -> Job {
    let mut job = job(Some(Measurement::LongOutage));
    job.choices = crate::studies::isr_cost::tests::choices(3, 2, settings);
    job.long.adjustable = Adjustable::RateAndPartitions;
    job
}

#[test]
fn the_selected_long_outage_is_refused_without_its_freeze_unless_min_isr_is_1() {
    let mut job = open_job(&[("session_timeout", "30s")]);
    let error = divided(&job, 360, AMPLE).err().unwrap().to_string();
    assert!(error.contains("the freeze cannot be measured"), "{error}");
    job.choices = crate::studies::isr_cost::tests::choices(3, 1, &[]);
    assert_eq!(divided(&job, 360, AMPLE).unwrap().long.len(), 1);
}

/// Returns each incident's load in MB/s and its partitions.
fn loads(job: &Job, room: Room) -> Vec<(f64, u32)> {
    let division = divided(job, 360, room).unwrap();
    let loads = division.long.iter().map(|work| work.plan.load);
    let is_lowered = loads.clone().any(|load| load.lowered.is_some());
    assert_eq!(division.notes.iter().any(|note| note.contains("was lowered")), is_lowered);
    loads.map(|load| (load.bytes_per_s / 1e6, load.partitions)).collect()
}

#[test]
fn the_default_load_is_lowered_until_it_has_room_and_a_named_one_is_not() {
    let mut job = open_job(&[]);
    assert_eq!(loads(&job, AMPLE), [(50.0, 24); 2]);
    assert_eq!(loads(&job, Room { free_bytes: 13_000_000_000, ..AMPLE }), [(25.0, 24); 2]);
    let capped = loads(&job, Room { cap_bytes: 5e9, ..AMPLE });
    assert!(capped.len() == 2 && capped[0] == capped[1] && capped[0].0 < 25.0, "{capped:?}");

    let freeze_bytes = divided(&job, 360, AMPLE).unwrap().long[0].least().bytes;
    let [freeze, restart] = loads(&job, Room { cap_bytes: freeze_bytes + 3e9, ..AMPLE })[..] else {
        panic!("both incidents must fit");
    };
    assert!(freeze == (50.0, 24) && restart.0 < 50.0, "{restart:?}");

    let tiny = Room { free_bytes: 500_000_000, ..AMPLE };
    assert!(loads(&job, tiny)[0].1 < 24);
    job.long.adjustable = Adjustable::Rate;
    assert!(divided(&job, 360, tiny).is_err());
}

#[test]
fn the_default_load_is_lowered_to_half_of_what_the_socket_buffers_carry() {
    let mut job = open_job(&[("zone_rtt", "10ms")]);
    assert_eq!(loads(&job, AMPLE), [(3.0, 24); 2]);
    job.long.fetching.fetchers = 2;
    assert_eq!(loads(&job, AMPLE), [(6.0, 24); 2]);
    job.long.fetching.socket_buffer_bytes = None;
    assert_eq!(loads(&job, AMPLE), [(50.0, 24); 2]);

    let mut named = open_job(&[("zone_rtt", "10ms")]);
    named.long.adjustable = Adjustable::Nothing;
    assert_eq!(loads(&named, AMPLE), [(50.0, 24); 2]);
    let one_zone = open_job(&[("zone_rtt", "10ms"), ("zones", "a")]);
    assert_eq!(loads(&one_zone, AMPLE), [(50.0, 24); 2]);
}

#[test]
fn a_default_load_that_was_not_sustained_gives_way_to_half_of_what_was() {
    let load = open_job(&[]).long;
    let next = |read: f64| lowering::after_shortfall(load, read).unwrap();
    assert_eq!([50e6, 30e6, 0.0].map(|read| next(read).bytes_per_s), [25e6, 12e6, 3e6]);
    assert_eq!(next(30e6).lowered.map(|lowered| lowered.cause), Some(Cause::Speed));
    assert!(
        lowering::after_shortfall(load.lower_rates(Cause::Speed).last().unwrap(), 1.0).is_none()
    );
    assert!(lowering::after_shortfall(job(None).long, 30e6).is_none());
}
