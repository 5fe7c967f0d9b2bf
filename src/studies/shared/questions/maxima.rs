//! Describes and tabulates the maxima of tuned brokers and of keyed records, and says how far any
//! maximum can be trusted.

use super::{counted, mode_label};
use crate::kafka::types::DurabilityMode::{self, Fsync};
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::maxima::{Maximum, SPAN_MAX, Scenario};
use crate::studies::shared::stored::Record;
use crate::studies::shared::summary::{Column, Metric, Row, Table, number};
use crate::studies::shared::workloads::{KEYED_PARTITIONS, MODES};

/// The scenarios of the table, with their headings.
const FURTHER: [(&str, Scenario); 3] = [
    ("preset=fast", Scenario::Tuned),
    ("keyed", Scenario::Keyed),
    ("keyed, preset=fast", Scenario::KeyedTuned),
];

pub(super) const METHOD: &str = "A maximum is the mean of its runs, or a load that the survey sustained if that is higher. \
     Its range comes from how the runs of all maxima differ between rounds. Maxima are measured \
     with acks=all only.";

/// Returns the table of the further maxima, or `None` if none was measured.
pub(super) fn table(record: &Record, findings: &Findings) -> Option<Table> {
    let further = || findings.maxima.iter().filter(|maximum| maximum.scenario != Scenario::Usual);
    let runs = counted(further().map(|maximum| maximum.runs).min()?, "run");
    let row = |mode: DurabilityMode| {
        let rates = FURTHER.map(|(_, scenario)| findings.maximum(scenario, mode));
        Row::new(mode_label(mode.name()), rates.map(|maximum| Some(maximum?.megabytes_per_s)))
    };
    let column = |(heading, scenario): (_, Scenario)| {
        Column::of(heading, Metric::Throughput, scenario.part(Fsync))
    };
    Some(Table {
        id: "further_throughput",
        title: format!(
            "Maximum MB/s with acks=all, from at least {runs} of {}: with tuned brokers on {}, and \
             with keyed records on {KEYED_PARTITIONS} partitions in the Java producer's batches",
            lengths(further())?,
            counted(record.partitions() as usize, "partition"),
        ),
        columns: FURTHER.map(column).into(),
        rows: MODES.map(row).into_iter().filter(|row| !row.is_empty()).collect(),
        is_main: true,
    })
}

/// Formats how long the runs of `maxima` lasted, as in `2.0 s` or `0.60 to 2.0 s`.
pub(crate) fn lengths<'a>(maxima: impl Iterator<Item = &'a Maximum> + Clone) -> Option<String> {
    let seconds = maxima.map(|maximum| maximum.run_s);
    let shortest = number(seconds.clone().reduce(f64::min)?);
    let longest = number(seconds.reduce(f64::max)?);
    Some(if shortest == longest {
        format!("{longest} s")
    } else {
        format!("{shortest} to {longest} s")
    })
}

/// Yields the sentences on the maxima that are uncertain, or that a sustained load has raised.
pub(super) fn doubts(findings: &Findings) -> impl Iterator<Item = String> {
    let raised = findings.maxima.iter().filter_map(|maximum| {
        Some(format!(
            "With {}, the runs at maximum throughput averaged only {} MB/s, so the maximum is the \
             load of {} MB/s that another run sustained.",
            mode_label(maximum.mode.name()),
            number(maximum.raised_from?),
            number(maximum.megabytes_per_s.value())
        ))
    });
    let is_any_uncertain = findings.maxima.iter().any(|maximum| maximum.megabytes_per_s.too_noisy);
    raised.chain(is_any_uncertain.then(|| {
        format!("A maximum with ? is uncertain: its range exceeds a factor of {SPAN_MAX}.")
    }))
}
