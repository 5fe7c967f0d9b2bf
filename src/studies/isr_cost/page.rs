//! Builds the HTML report of `isr-cost`: the summary, charts of the outages, and a table of every
//! value.

use super::plan::Situation;
use super::short_findings::ModeResults;
use super::stored::{self, IsrCost, Record};
use super::{long_outage, short_summary, summary};
use crate::analysis::report::document::{self, Block};
use crate::analysis::report::outages::pictures::{CLASSES, Series, timeline};
use crate::analysis::results::outages::{Outage, Side};
use crate::analysis::results::rule_costs::{Client, Variant};
use crate::studies::shared::page::pictures::{self, Axis, Curve};
use crate::studies::shared::questions::counted;

const TITLE: &str = "What do the min-ISR gate and the wait for the controller cost?";
const PICTURE_TITLE: &str = "One short outage under each variant";

const LONG_METHOD: &str = "Each incident ran once with the min-ISR gate and, if the ISR fell below \
    min ISR, once without it. Only the acks=1 load is heavy. A light acks=all producer writes \
    under the same min ISR and, in the same requests, to another topic with min ISR 1. A \
    record is late if it waits 250 ms longer than twice the usual latency. The controller's part of \
    a wait is the time in which it was committing an election or an ISR change.";

const CURVE_NOTE: &str = "Thin bars are 95 % intervals. The slope of a line is the number of \
    commits that the client waits for in one outage. The slower controllers delay each commit, as a \
    slow disk or a distance would.";

const METHOD: [&str; 4] = [
    "Each value is the difference between a cluster with both rules (the min-ISR gate of KIP-966 \
     and the wait for the controller) and the same cluster without that one rule. The \
     variants are topics with the same replicas and the same leader, and they are interleaved. \
     \"No gate\" is Kafka before 3.7. \"No wait\" can lose data, and serves only as a control.",
    "With all replicas in sync, the p50 is the median difference between short runs (slices) of \
     the same round. For an outage, the value is the difference between the median times for \
     which a client was blocked. The leader takes a random time to detect a lagging follower, so \
     both variants are timed from the leader's proposal to shrink the ISR. If the client waits \
     for the follower's return even without the rule, they are timed from that return. Refused \
     writes are timed until the leader would accept them. acks=1 writes are rarely late, so \
     their value is the latency of the first write after the ISR shrinks.",
    "A value is a cost if it exceeds 0.05 ms with all replicas in sync, or 0.5 ms for an outage, and \
     its interval excludes zero even when it is widened for the number of values. A value is \
     \"none\" if it is no cost by itself and its interval lies within ±0.1 ms or ±2 ms.",
    "Events (outages) and slices are left out if the machine or the load generator paused for 10 \
     ms or more during them. An event is also left out if the ISR changed unexpectedly, or had \
     not recovered before the next event.",
];

pub(crate) fn render(answer: &IsrCost) -> String {
    let record = &answer.record;
    let started_at = record.started_at.replace('T', " ").replace('Z', " UTC");
    let mut blocks = vec![Block::note(started_at)];
    blocks.extend(summary::blocks(record));
    // Insert the chart after the start time and the headline.
    let incidents = record.incidents.iter();
    let mut of_incidents =
        incidents.filter_map(|long| long_outage::picture::of(long.incident, &answer.results));
    let mut of_short = picture(answer);
    blocks.splice(2..2, of_incidents.next().or_else(|| of_short.take()));
    blocks.extend(curves(record).into_iter().chain(of_incidents));
    blocks.extend([summary::incidents_section(record), summary::short_section(record)]);
    blocks.extend(of_short);
    blocks.push(Block::section("Every value", vec![short_summary::every_value(record).into()]));
    let mut method: Vec<Block> =
        record.incidents.iter().take(1).map(|_| Block::note(LONG_METHOD)).collect();
    if !record.modes.is_empty() {
        method.push(Block::note(record.plan.describe()));
        method.extend(METHOD.map(Block::note));
        method.push(Block::note(format!(
            "Of the measurements with all replicas in sync, {} coincided with pauses of the machine.",
            counted(record.findings.left_out.paused_slices, "slice")
        )));
    }
    let mut warnings: Vec<String> = answer
        .results
        .iter()
        .flat_map(|result| result.warnings.iter().map(ToString::to_string))
        .collect();
    warnings.sort();
    warnings.dedup();
    method.push(Block::Warnings(warnings));
    blocks.push(Block::section("Method and limits", method));
    let results = vec![
        Block::note(
            "`ackmark report FOLDER` shows the percentiles, the stages and the events of each.",
        ),
        Block::List(record.results.clone()),
    ];
    blocks.push(Block::section("The workloads' results", results));
    document::page(TITLE, &blocks)
}

/// Draws what the wait for the controller adds against the commit time, for each kind of outage.
fn curves(record: &Record) -> Option<Block> {
    let all = &record.findings.controller_curves;
    let points = || all.iter().flat_map(|curve| &curve.points);
    all.first()?;
    let x = Axis::linear("commit time, ms", points().map(|point| point.commit_ms));
    let line = |(index, curve): (usize, &stored::Curve)| {
        let name = format!("{}: {:.1} commits", curve.client.label(), curve.commits.max(0.0).abs());
        let mut line = Curve::new(format!("m{index} d{}", index % 3), name, Vec::new());
        for stored::Point { commit_ms, added, .. } in &curve.points {
            line.points.extend(added.added_ms.map(|ms| (*commit_ms, ms.max(0.0))));
            let range = added.interval_ms().map(|(low, high)| (low.max(0.0), high.max(0.0)));
            line.ranges.extend(range.map(|range| (*commit_ms, range)));
        }
        Curve { has_dots: true, ..line }
    };
    let panels = all.chunk_by(|one, other| one.situation == other.situation).map(|own| {
        let lines: Vec<Curve> = own.iter().enumerate().map(line).collect();
        let y = Axis::linear("added latency, ms", points().filter_map(|point| point.added.high_ms));
        let title = own[0].situation.label().to_owned();
        Block::from(pictures::picture(title, &x, y, &lines, Vec::new()))
    });
    let (gallery, table) = (Block::Gallery(panels.collect()), short_summary::curves(record));
    let blocks = vec![gallery, Block::note(CURVE_NOTE), table.into()];
    Some(Block::section("Added latency against commit time", blocks))
}

/// Draws one outage of the most severe situation, in the first durability mode. Returns `None` if
/// no outage was usable.
fn picture(answer: &IsrCost) -> Option<Block> {
    let record = &answer.record;
    let (situation, _) = *record.plan.outages().last()?;
    let results = ModeResults::new(&record.plan, record.first_mode(), &answer.results);
    let shrink = |outage: &Outage| outage.timing.as_ref()?.shrink(outage.fault_ns);
    let drawable = |client: Client, variant: Variant| {
        let mut outages = results.events(situation, client, variant);
        outages.retain(|outage| {
            outage.reads.as_ref().is_some_and(|held| !held.timeline_us.is_empty())
        });
        outages
    };
    // The runs with and without each replication rule had separate outages. Choose outages whose
    // ISR shrank at about the same time, so that they can be drawn as one.
    let mut candidates = drawable(Client::Acks1Reads, Variant::NoGate);
    candidates.sort_by_key(|outage| shrink(outage).map(|shrink| shrink.committed_ns));
    let typical = shrink(candidates.get(candidates.len() / 2)?)?;
    let nearest = |client: Client, variant: Variant| {
        let distance_ns = |outage: &&Outage| {
            shrink(outage).map(|own| {
                own.proposed_ns.abs_diff(typical.proposed_ns)
                    + own.committed_ns.abs_diff(typical.committed_ns)
            })
        };
        drawable(client, variant).into_iter().min_by_key(distance_ns)
    };
    let lines = |client: Client| {
        Variant::ALL.into_iter().zip(CLASSES).filter_map(move |(variant, class)| {
            let (class, label) = match client {
                Client::Acks1Writes => ("c3", "writes, under every variant".to_owned()),
                _ if client.side() == Side::Reads => {
                    (class, format!("reads, {}", variant.legend()))
                }
                _ => (class, format!("writes, {}", variant.legend())),
            };
            let outage = nearest(client, variant)?;
            let (fault_ns, hold_up) = (outage.fault_ns, client.side().of(outage)?);
            Some(Series { class, label, fault_ns, hold_up })
        })
    };
    let panel = |title: &str, clients: &[Client]| {
        let series: Vec<Series<'_>> = clients.iter().flat_map(|client| lines(*client)).collect();
        let reference = nearest(clients[0], Variant::Kip966)?;
        timeline(title, &reference.event, &series, &marks(reference)).map(Block::from)
    };
    let panels = [
        panel("acks=1", &[Client::Acks1Reads, Client::Acks1Writes]),
        panel("acks=all", &[Client::AcksAllWrites]),
    ];
    let effect = match situation {
        Situation::BelowMinIsr => "Followers are paused until the ISR is below min ISR",
        _ => "One follower is paused",
    };
    let note = format!(
        "{effect}. A line rises while a client is blocked, and drops when it resumes. The \
         vertical marks belong to the outage with both rules; the other lines show outages that \
         were detected at about the same time."
    );
    let panels = Block::Gallery(panels.into_iter().flatten().collect());
    Some(Block::section(PICTURE_TITLE, vec![panels, Block::note(note)]))
}

/// Returns the pause, each proposed shrink, the return and each commit, in ms and in order of time.
fn marks(outage: &Outage) -> Vec<(f64, &'static str)> {
    let mut marks = vec![(0, "pause"), (outage.fault_ns, "return")];
    for change in outage.timing.iter().flat_map(|timing| &timing.changes) {
        marks.extend(change.is_shrink.then_some((change.proposed_ns, "shrink")));
        marks.push((change.committed_ns, "commit"));
    }
    marks.sort_by_key(|(ns, _)| *ns);
    marks.into_iter().map(|(ns, label)| (ns as f64 / 1e6, label)).collect()
}
