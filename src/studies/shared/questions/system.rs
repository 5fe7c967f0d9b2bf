//! Describes which brokers a verdict is about, and the command that repeats it on Kafka.

use std::collections::BTreeSet;

use super::{command, mode_label};
use crate::kafka::types::DurabilityMode::{Fsync, PageCache};
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::need::Need;
use crate::studies::shared::producers::describe;
use crate::studies::shared::stored::{Record, Survey};
use crate::studies::shared::system::System;
use crate::studies::shared::workloads::{Part, mode_named};

pub(crate) fn name(record: &Record) -> String {
    match (&record.cluster, &record.kafka_version) {
        (Some(cluster), _) => {
            format!("the cluster at {}", cluster.bootstrap.split(',').next().unwrap_or_default())
        }
        (_, Some(version)) => format!("Apache Kafka {version}"),
        (None, None) => "ackmark's brokers".to_owned(),
    }
}

/// Returns the label of one run in the reports, from its workload `part` and its durability `mode`,
/// such as `Kafka` or `fsync under fast`.
pub(crate) fn label(record: &Record, part: Part, mode: &str) -> String {
    let whose = match (record.system(), part) {
        (System::Ackmark, Part::Fast) => return format!("{} under fast", mode_label(mode)),
        (_, Part::Lowered) => return format!("{} at the lighter load", mode_label(mode)),
        (_, Part::Again) => return format!("{}, second run", mode_label(mode)),
        (_, Part::Fast) => "fast control",
        (System::Ackmark, _) => return mode_label(mode).to_owned(),
        (System::Existing, _) => "The cluster",
        (System::Kafka, Part::Control) => "control",
        (System::Kafka, _) => "Kafka",
    };
    match record.modes.len() {
        1 => whose.to_owned(),
        _ => format!("{whose}, {}", mode_label(mode)),
    }
}

/// Describes the producers. Returns `None` for those that earlier releases chose for ackmark's
/// brokers.
pub(crate) fn producers(survey: &Survey) -> Option<String> {
    let result = survey.result(Part::Need).or(survey.result(Part::Control))?;
    let need = survey.record.need.as_ref()?;
    if !need.has_java_defaults() && !need.setup.producers.are_independent() {
        return None;
    }
    describe(&result.workload, result.cells.first())
}

/// Warns if Kafka's own settings made the load run in a different durability mode than the
/// requested one.
pub(super) fn other_mode(survey: &Survey) -> Option<Warning> {
    let record = &survey.record;
    let is_asked = record.need.as_ref()?.setup.flushing.is_some();
    let cell =
        survey.cells(Part::Need).iter().find(|cell| !is_asked && cell.differs_in("durability"))?;
    let text = if record.profile().has_control {
        "Kafka's properties made it flush differently from the control run".to_owned()
    } else if record.cluster.is_some() && cell.factors.durability == PageCache.name() {
        "the topic's flush.messages or flush.ms makes the brokers sync it".to_owned()
    } else {
        // The verdict itself already says that a synced mode did not run as requested.
        return None;
    };
    Some(Warning::new(Severity::OtherMode, text))
}

/// Returns the `--durability` flag that gives Kafka the modes nearest to those of `need`. Kafka's
/// default mode is different, and it has no `O_DIRECT`.
pub(crate) fn kafka_modes(need: &Need) -> String {
    let modes = need.durability.iter().filter_map(|name| mode_named(name));
    let names: BTreeSet<_> =
        modes.map(|mode| if mode.is_synced() { Fsync } else { PageCache }.name()).collect();
    format!("--durability {}", names.into_iter().collect::<Vec<_>>().join(","))
}

/// Returns the command that gives the same verdict for Kafka, wrapped at `width` columns.
pub(crate) fn kafka_command(survey: &Survey, width: usize) -> Option<String> {
    let record = &survey.record;
    let need = record.need.as_ref()?;
    let program = record.command.first()?;
    let modes = kafka_modes(need);
    if survey.is_on_hosts() {
        let limits = [("--p99", need.p99_ms), ("--end-to-end-p99", need.end_to_end_p99_ms)];
        let limit: String = limits
            .into_iter()
            .filter_map(|(flag, ms)| Some(format!(" {flag} {}ms", ms?)))
            .collect();
        let flags =
            format!("drive --bootstrap HOST:PORT --need {}MB/s{limit}", need.bytes_per_s / 1e6);
        let words = [program.clone()].into_iter().chain(flags.split(' ').map(str::to_owned));
        // `ackmark drive` judges one mode at a time, so pass only the first.
        return Some(command::with(
            &words.into_iter().collect::<Vec<_>>(),
            modes.split(',').next()?,
            width,
        ));
    }
    let words = command::without(&command::without(&record.command, "--system"), "--durability");
    Some(command::with(&words, &format!("--system kafka {modes}"), width))
}
