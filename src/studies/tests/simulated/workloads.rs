//! Tests that workloads on simulated running clusters do no harm, and run to their end on a cluster
//! that sustains them.

use std::ops::Range;
use std::path::Path;

use super::clusters::{self, HEALTHY, suggested_max_write, target};
use super::running::{Conditions, Running};
use super::worlds::{Dice, asked_seeds, tally};
use crate::config::workload::Workload;
use crate::studies::drive::workload::{self, Limits};
use crate::studies::drive::{DriveError, Remote};

const RECORD_BYTES: f64 = 1_000.0;
const IN_USE: Limits = Limits { max_write: None, is_in_use: true };

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Count {
    Completed,
    Stopped,
    Refused,
}

fn paced(bytes_per_s: f64, seconds: u32, repeats: u32, connections: u32) -> Workload {
    let rate = (bytes_per_s / RECORD_BYTES).ceil();
    let text = format!(
        "name = 'w'\nload = {{ warmup = 0, duration = '{seconds}s', repeats = {repeats} }}\n\
         matrix = {{ acks = 1, durability = 'page-cache', rate = {rate}, \
         record_bytes = {RECORD_BYTES}, connections = {connections} }}"
    );
    Workload::from_text(Path::new("w"), &text).unwrap()
}

/// Does what `ackmark drive WORKLOAD` does, and returns the message about a stop, if there was one.
fn drive(cluster: &Running, load: &Workload, limits: Limits) -> Result<Option<String>, DriveError> {
    let target = target(cluster, false);
    let plan = workload::plan(&target, load.clone(), limits);
    let ended = plan.and_then(|plan| workload::run(&target, plan));
    cluster.delete_topics();
    let (result, stop) = ended?;
    assert_eq!(result.status_reason.is_some(), stop.is_some());
    assert!(!result.is_interrupted(), "a stop is not taken for the user's interrupt");
    Ok(stop)
}

fn score(seed: u64) -> Vec<Count> {
    let (conditions, need) = clusters::draw(seed);
    let mut dice = Dice::new(!seed);
    let conditions = Conditions { hides_space: dice.chance(0.3), ..conditions };
    let (seconds, repeats) = (dice.between(1.0, 30.0) as u32, dice.between(1.0, 10.0) as u32);
    let load = paced(need.bytes_per_s, seconds, repeats, dice.between(1.0, 30.0) as u32);
    let cluster = Running::new(conditions.clone());
    let context = format!("seed {seed}: {repeats} times {seconds} s, {conditions:?}");

    let mut ended = drive(&cluster, &load, IN_USE);
    assert!(!conditions.hides_space || ended.is_err(), "it wrote into unknown space; {context}");
    let mut bytes_max = 250e9;
    if let Some(max_write) = ended.as_ref().err().and_then(suggested_max_write) {
        assert!(cluster.writes.borrow().is_empty(), "{context}");
        ended = drive(&cluster, &load, Limits { max_write: Some(max_write), ..IN_USE });
        bytes_max = max_write as f64;
    }
    let context = format!("{context}\n{ended:?}");
    let written: f64 = cluster.writes.borrow().iter().map(|(_, bytes)| 3.0 * bytes).sum();
    assert!(written <= bytes_max, "it wrote too much; {context}");
    assert!(cluster.topics.borrow().is_empty(), "a topic is left; {context}");
    assert!(cluster.locked_out_s.get() <= 3.0, "the bystander was locked out; {context}");
    assert!(cluster.longest_lag_s.get() < 10.0, "the followers were overloaded; {context}");
    assert!(cluster.expiry.get().unwrap().as_secs() > u64::from(seconds * repeats), "{context}");

    let is_sustained = 1.01 * need.bytes_per_s < clusters::capacity_of(&conditions);
    let is_undisturbed = conditions.outage_s.is_empty() && conditions.free_connections == u32::MAX;
    let count = match ended {
        Ok(None) => Count::Completed,
        Ok(Some(_)) => Count::Stopped,
        Err(_) => Count::Refused,
    };
    assert!(count == Count::Completed || !(is_sustained && is_undisturbed), "{context}");
    assert!(count != Count::Refused || written == 0.0, "it was refused too late; {context}");
    vec![count]
}

fn check(seeds: Range<u64>) {
    let clusters = (seeds.end - seeds.start) as f64;
    let counts = tally(seeds, &score);
    for met in [Count::Completed, Count::Stopped, Count::Refused] {
        assert!(counts[&met] >= 0.05 * clusters, "{met:?}");
    }
}

#[test]
fn drawn_workloads_harm_nobody_and_complete_where_the_cluster_sustains_them() {
    check(0..200);
}

#[test]
#[ignore = "takes a minute: make sim-clusters"]
fn many_clusters_with_workloads() {
    check(asked_seeds());
}

#[test]
fn many_short_loads_are_stopped_like_a_long_one() {
    for (seconds, repeats) in [(30, 1), (1, 30)] {
        let cluster = Running::new(Conditions { follower_bytes_per_s: 1e6, ..HEALTHY });
        let stop = drive(&cluster, &paced(5e6, seconds, repeats, 1), IN_USE).unwrap().unwrap();
        assert!(stop.contains("followers of broker 1") && stop.contains("--not-in-use"), "{stop}");
        assert!(cluster.longest_lag_s.get() < 6.0);
    }
}

#[test]
fn a_workload_that_exceeds_max_write_is_refused_with_the_value_that_it_needs() {
    let (cluster, load) = (Running::new(HEALTHY), paced(1e6, 10, 2, 1));
    let with = |max_write| drive(&cluster, &load, Limits { max_write, ..IN_USE });
    let needed = suggested_max_write(&with(Some(50_000_000)).unwrap_err());
    assert_eq!((needed, cluster.writes.borrow().len()), (Some(73_000_000), 0));
    assert_eq!(with(needed).unwrap(), None);
}

#[test]
fn a_workloads_producers_learn_the_clusters_default_retention() {
    let mut cluster = Running::new(HEALTHY);
    cluster.found.defaults.retention_bytes = Some(1 << 30);
    let plan = workload::plan(&target(&cluster, false), paced(1e6, 10, 1, 1), IN_USE).unwrap();
    assert_eq!(plan.external.load.default_retention_bytes, Some(1 << 30));
}

#[test]
fn a_workload_states_the_min_isr_that_its_topic_inherits() {
    let mut cluster = Running::new(HEALTHY);
    cluster.found.defaults.min_isr = Some(3);
    for (inherits, expected) in [(true, 3), (false, 2)] {
        let mut load = paced(1e6, 10, 1, 1);
        load.cluster.inherits_min_isr = inherits;
        let plan = workload::plan(&target(&cluster, false), load, IN_USE).unwrap();
        assert_eq!(plan.workload.cluster.min_isr, expected);
    }
}
