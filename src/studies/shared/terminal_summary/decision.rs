//! Words the decision with which a survey's summary begins: what fsync costs in latency and in
//! throughput, and whether `O_DIRECT` is cheaper.

use crate::analysis::report::document::Block;
use crate::kafka::types::Acks;
use crate::studies::shared::findings::Findings;
use crate::studies::shared::findings::fsync_cost::{Certainty, FsyncCost};
use crate::studies::shared::findings::latency::{Load, Writer};
use crate::studies::shared::findings::maxima::Scenario;
use crate::studies::shared::findings::trade_offs::{Aspect, Contrast, ThroughputCost};
use crate::studies::shared::questions::rate_text;
use crate::studies::shared::stored::Survey;
use crate::studies::shared::summary::number;

const DIRECT: &str = "O_DIRECT with O_DSYNC is as durable";
const PLAIN_WRITES_COST_MORE: &str = ", in a separate test that is no part of the brokers' cost";

/// Returns the first sentence that can be stated as the headline, and the others as a paragraph.
pub(super) fn blocks(survey: &Survey, findings: &Findings) -> Vec<Block> {
    let of_all = at_each_load(survey, findings, Acks::All.into())
        .map(|times| format!("fsync adds {times} to the p50 of acks=all."));
    let of_leader = of_all.as_ref().and_then(|_| added_to_leader(findings));
    let of_throughput = throughput(survey, findings);
    let mut sentences =
        [of_all, of_leader, of_throughput, direct(survey, findings)].into_iter().flatten();
    let headline = sentences.next().map(Block::Headline);
    let rest = Block::Paragraph(sentences.collect::<Vec<_>>().join(" "));
    headline.into_iter().chain([rest]).collect()
}

/// Says what fsync adds to the same writes without brokers, without the final full stop.
pub(super) fn plain_writes(survey: &Survey, findings: &Findings) -> Option<String> {
    let times = at_each_load(survey, findings, Writer::Bare)?;
    let costs_plain_writes_more = Load::MAIN.into_iter().any(|load| {
        let added = |writer| findings.fsync_cost(load, writer)?.added_ms();
        added(Writer::Bare).zip(added(Acks::All.into())).is_some_and(|(plain, own)| plain > own)
    });
    let remark = if costs_plain_writes_more { PLAIN_WRITES_COST_MORE } else { "" };
    Some(format!("To plain file writes, without brokers, fsync adds {times}{remark}"))
}

/// Returns the time that fsync adds, and the reason if that is not known.
fn added(cost: FsyncCost) -> (String, &'static str) {
    let ms = number(cost.synced_ms - cost.cached_ms);
    match cost.certainty {
        Certainty::Measured => (format!("{ms} ms"), ""),
        Certainty::Rough => (format!("roughly {ms} ms"), ""),
        Certainty::Undecided => ("an undecided amount".to_owned(), " (within the noise)"),
        Certainty::TooFewSlices => ("an undecided amount".to_owned(), " (too few measurements)"),
        Certainty::Impossible => ("an unknown amount".to_owned(), " (an impossible result)"),
    }
}

fn joined(clauses: impl Iterator<Item = String>) -> Option<String> {
    clauses.reduce(|first, second| format!("{first} and {second}"))
}

fn at_each_load(survey: &Survey, findings: &Findings, writer: Writer) -> Option<String> {
    joined(Load::MAIN.into_iter().filter_map(|load| {
        let is_queued = writer != Writer::Bare && findings.is_fsync_waiting_for_cpus(load);
        let caveat = if is_queued { " (mostly waiting for a CPU)" } else { "" };
        let (amount, reason) = added(findings.fsync_cost(load, writer)?);
        Some(format!("{amount} at {}{reason}{caveat}", rate_text(survey, load.slices())))
    }))
}

/// Says what fsync adds under `acks=1`, at the loads that the headline names.
fn added_to_leader(findings: &Findings) -> Option<String> {
    let cost = |load: &Load, acks: Acks| findings.fsync_cost(*load, acks.into());
    let loads = Load::MAIN.iter().filter(|load| cost(load, Acks::All).is_some());
    let amounts = loads.map(|load| Some(added(cost(load, Acks::Leader)?).0));
    let amounts = joined(amounts.collect::<Option<Vec<_>>>()?.into_iter())?;
    Some(format!("To acks=1 it adds {amounts}."))
}

fn partitions(survey: &Survey, scenario: Scenario) -> String {
    let kind = if scenario == Scenario::Keyed { " keyed" } else { "" };
    format!("{}{kind} partitions", scenario.partitions(&survey.record))
}

fn rough_percent(fraction: f64, is_rough: bool) -> String {
    format!("{}{:.0} %", if is_rough { "roughly " } else { "" }, 100.0 * fraction)
}

/// Says what part of the throughput fsync costs in each scenario.
fn throughput(survey: &Survey, findings: &Findings) -> Option<String> {
    let costs: Vec<_> = Scenario::UNTUNED
        .into_iter()
        .filter_map(|scenario| Some((scenario, findings.throughput_cost(scenario)?)))
        .collect();
    costs.first()?;
    if costs.iter().all(|(_, cost)| *cost == ThroughputCost::Undecided) {
        return Some("fsync's cost in throughput is undecided.".to_owned());
    }
    let parts = joined(costs.into_iter().enumerate().map(|(index, (scenario, cost))| {
        let part = match cost {
            ThroughputCost::Lost { fraction, is_rough } => rough_percent(fraction, is_rough),
            ThroughputCost::AtMost(fraction) => format!("at most {} %", (100.0 * fraction).ceil()),
            ThroughputCost::Nothing => "none".to_owned(),
            ThroughputCost::Undecided => "an undecided part".to_owned(),
        };
        let whole = if index == 0 { " of its throughput" } else { "" };
        format!("{part}{whole} with {}", partitions(survey, scenario))
    }))?;
    Some(format!("fsync costs acks=all {parts}."))
}

/// Says whether `O_DIRECT` is cheaper than fsync, by its largest gain and its largest loss.
fn direct(survey: &Survey, findings: &Findings) -> Option<String> {
    let contrasts = findings.direct_contrasts();
    contrasts.first()?;
    let mut differing: Vec<_> =
        contrasts.iter().filter_map(|contrast| Some((contrast.advantage()?, contrast))).collect();
    differing.sort_by(|a, b| a.0.total_cmp(&b.0));
    let gain = differing.last().filter(|(advantage, _)| *advantage > 1.0);
    let loss = differing.first().filter(|(advantage, _)| *advantage < 1.0);
    let [gain, loss] = [gain, loss].map(|found| Some(difference(survey, found?.1)));
    Some(match (gain, loss) {
        (Some(gain), Some(loss)) => format!("{DIRECT}; it {gain}, but {loss}."),
        (Some(gain), None) => format!("{DIRECT} and cheaper: it {gain}."),
        (None, Some(loss)) => format!("{DIRECT} but costs more: it {loss}."),
        (None, None) => format!("{DIRECT}, and not measurably cheaper."),
    })
}

fn difference(survey: &Survey, contrast: &Contrast) -> String {
    let ratio = contrast.ratio.value;
    let amount = rough_percent((ratio - 1.0).abs(), contrast.is_rough);
    let direction = if ratio > 1.0 { "more" } else { "less" };
    match contrast.aspect {
        Aspect::Latency(load) => {
            format!("has {amount} {direction} latency at {}", rate_text(survey, load.slices()))
        }
        Aspect::Throughput(scenario) => {
            let partitions = scenario.partitions(&survey.record);
            format!("sustains {amount} {direction} with {partitions} partitions")
        }
    }
}
