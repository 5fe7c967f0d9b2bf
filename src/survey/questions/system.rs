//! The sentences on whose brokers a verdict is about.

use super::{command, counted, mode_label};
use crate::config::units::{show_duration, show_size};
use crate::results::steady::{NOT_LEVEL, STILL_COMPILING};
use crate::survey::findings::verdict::{ModeVerdict, Verdict};
use crate::survey::need::Outcome;
use crate::survey::stored::{Record, Survey};
use crate::survey::system::System;
use crate::survey::workloads::{Part, mode_named};

pub(in crate::survey) fn name(record: &Record) -> String {
    match (&record.cluster, &record.kafka_version) {
        (Some(cluster), _) => {
            format!("the cluster at {}", cluster.bootstrap.split(',').next().unwrap_or_default())
        }
        (_, Some(version)) => format!("Apache Kafka {version}"),
        (None, None) => "ackmark's brokers".to_owned(),
    }
}

/// Names the run of `mode` in `part`.
pub(in crate::survey) fn label(record: &Record, part: Part, mode: &str) -> String {
    let whose = match (record.system(), part) {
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

/// What Kafka's `deciding` run and its control say together.
pub(in crate::survey) fn against_control(
    verdict: &Verdict,
    deciding: &ModeVerdict,
) -> Option<&'static str> {
    let control = verdict.control.iter().find(|control| control.durability == deciding.durability);
    // A load that is beyond the drive is not run on either.
    let foregone = deciding.run.is_none().then_some(deciding.outcome);
    let control = control.map(|control| control.outcome).or(foregone);
    Some(match (deciding.outcome, control.filter(|_| verdict.need.system == System::Kafka)?) {
        (Outcome::Holds, _) => "Kafka carries this load on this machine.",
        (Outcome::Fails, Outcome::Holds) => {
            "The machine could carry this load, but Kafka does not."
        }
        (Outcome::Fails, Outcome::Fails) => {
            "Neither Kafka nor ackmark's brokers carry this load on this machine."
        }
        (Outcome::Fails, Outcome::Inconclusive) => {
            "Kafka does not carry this load; whether the machine could is open."
        }
        (Outcome::Inconclusive, Outcome::Holds) => {
            "The machine could carry this load; whether Kafka does is open."
        }
        (Outcome::Inconclusive, _) => return None,
    })
}

/// `1 producer; batch size 16KiB, linger 5ms, 5 in flight to each broker`
pub(in crate::survey) fn producers(survey: &Survey) -> Option<String> {
    let load = &survey.result(Part::Need).or(survey.result(Part::Control))?.workload.load;
    let count = |key: &str| load.get(key)?.as_u64();
    Some(format!(
        "{}; batch size {}, linger {}, {} in flight to each broker",
        counted(count("threads")? as usize, "producer"),
        show_size(count("batch_bytes")?),
        show_duration(survey.record.need.as_ref()?.linger()),
        count("in_flight_max")?,
    ))
}

/// What makes Kafka's figures other than those of a warm cluster in the mode asked for.
pub(super) fn cautions(survey: &Survey) -> Vec<String> {
    let Some(result) =
        survey.result(Part::Need).filter(|_| survey.record.system() == System::Kafka)
    else {
        return Vec::new();
    };
    let is_cold =
        |warning: &String| warning.contains(NOT_LEVEL) || warning.contains(STILL_COMPILING);
    let cautions = [
        (
            result.warnings.iter().any(is_cold),
            "Kafka's warm-up ended before it had settled: it may get faster",
        ),
        (
            result.cells.iter().any(|cell| cell.differs_in("durability")),
            "Kafka's properties made it flush otherwise than the control",
        ),
    ];
    cautions.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()).collect()
}

/// The command that gives the same verdict for Kafka, continued after `width` columns.
pub(in crate::survey) fn kafka_command(survey: &Survey, width: usize) -> Option<String> {
    let record = &survey.record;
    let (need, program) = (record.need.as_ref()?, record.command.first()?);
    if survey.is_on_hosts() {
        let limit = need.p99_ms.map(|ms| format!(" --p99 {ms}ms")).unwrap_or_default();
        let flags = format!("--bootstrap HOST:PORT --need {}MB/s{limit}", need.bytes_per_s / 1e6);
        return Some(command::with(&[program.clone(), "drive".to_owned()], &flags, width));
    }
    let words = command::without(&record.command, "--system");
    let is_direct =
        need.durability.iter().filter_map(|name| mode_named(name)).any(|mode| mode.is_direct());
    let words = if is_direct { command::without(&words, "--durability") } else { words };
    Some(command::with(&words, "--system kafka", width))
}
