//! Reads the answers that an earlier release stored, for the measurements that are no longer made.

use serde::Deserialize;

use crate::studies::shared::findings::verdict::Verdict;
use crate::studies::shared::summary::{Metric, Section, Summary};

/// The `summary` of a `survey.json`, as it was stored.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct StoredSummary {
    host: String,
    setup: String,
    uncertainty: String,
    sections: Vec<Section>,
    cautions: Vec<String>,
    warnings: Vec<String>,
    conclusion: String,
    pub(crate) verdict: Option<Verdict>,
}

impl StoredSummary {
    /// Returns the answers of a survey without `--need`, unchanged.
    pub(super) fn restored(&self) -> Summary {
        Summary {
            host: self.host.clone(),
            setup: self.setup.clone(),
            uncertainty: self.uncertainty.clone(),
            sections: self.sections(),
            cautions: self.cautions.clone(),
            warnings: self.warnings.clone(),
            conclusion: self.conclusion.clone(),
            ..Summary::default()
        }
    }

    /// Adds to the section of a `verdict` the stored values that it lacks. Returns the stored
    /// section on the maximum throughput, if there is one.
    pub(super) fn complete(&self, verdict: &mut Section) -> Option<Section> {
        let mut sections = self.sections().into_iter();
        for stored in sections.next()?.tables {
            match verdict.tables.iter_mut().find(|table| table.id == stored.id) {
                Some(table) => table.complete(&stored),
                None => verdict.tables.push(stored),
            }
        }
        sections.find(|section| !section.tables.is_empty())
    }

    /// Returns the sections with each column's metric, which is not stored.
    fn sections(&self) -> Vec<Section> {
        let mut sections = self.sections.clone();
        for table in sections.iter_mut().flat_map(|section| &mut section.tables) {
            for column in &mut table.columns {
                column.metric = Some(metric(&table.id, &column.heading));
            }
        }
        sections
    }
}

fn metric(table_id: &str, heading: &str) -> Metric {
    match (table_id, heading) {
        ("p50_ms", _) | ("latency_ms", "light, p50" | "half, p50") => Metric::P50,
        ("partitions_ms", "segments, median" | "journal, median") => Metric::P50,
        ("partitions_ms", "segments, p99" | "journal, p99") => Metric::P99,
        ("p90_ms", _) => Metric::P90,
        ("p99_ms", _) | ("latency_ms", "light, p99" | "half, p99") => Metric::P99,
        ("throughput", "MB/s") | ("further_throughput", _) => Metric::Throughput,
        ("rejoin_ms", "acks=1 visible") => Metric::RejoinTime,
        _ => Metric::Other,
    }
}
