//! The figures that a screen leaves out, for the page and for `ackmark report`.

mod capacity;
pub(super) mod plain;
mod verdict;

use super::{WIDTH, labelled};
use crate::analysis::report::document::Block;
use crate::config::units::show_size;
use crate::survey::questions::{cautions, drive};
use crate::survey::rolls::Rolls;
use crate::survey::stored::Survey;
use crate::survey::summary::{Summary, number};

pub(in crate::survey) fn section(survey: &Survey, summary: &Summary, is_page: bool) -> Block {
    let mut blocks = vec![Block::note(drive::heading(survey))];
    blocks.extend(match (&summary.verdict, &survey.record.capacity) {
        (Some(verdict), Some(found)) => capacity::findings(survey, verdict, found),
        (Some(verdict), None) => verdict::findings(survey, summary, verdict),
        (None, _) => plain::findings(survey, &summary.findings, is_page),
    });
    blocks.push(Block::Warnings(cautions::urgent(survey)));
    Block::section("Latency, throughput and drive: all figures", blocks)
}

/// What is known of rolls that were not measured at their true size.
fn unmeasured_rolls(rolls: &Rolls) -> Option<String> {
    let why = match rolls.is_shrunken() {
        true => format!("segments scaled down to {}", show_size(rolls.segment_bytes)),
        false if rolls.has_begun() => "partly met".to_owned(),
        false => "not met".to_owned(),
    };
    let [hold_ms, period_s] = [1e3 * rolls.unmeasured_hold_s()?, rolls.period_s].map(number);
    Some(format!("{why}; may hold writes up to {hold_ms} ms every {period_s} s"))
}
