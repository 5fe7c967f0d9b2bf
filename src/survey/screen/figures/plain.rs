//! All figures of a survey without a need.

use super::{labelled, unmeasured_rolls};
use crate::analysis::report::document::{Block, Table};
use crate::analysis::report::stalls::{LATE_RECORDS, SHARES_WIDTH, pauses_text, shares_text};
use crate::analysis::statistics::median::median;
use crate::kafka::types::Acks;
use crate::kafka::types::DurabilityMode::{Fsync, PageCache};
use crate::survey::figure::Figure;
use crate::survey::findings::Findings;
use crate::survey::findings::latency::{Load, Writer};
use crate::survey::findings::outages::Outages;
use crate::survey::findings::stalls::Stalls;
use crate::survey::judge::LATE_SHARE_MAX;
use crate::survey::outage::Outage;
use crate::survey::questions::{counted, drive, mode_label, preset};
use crate::survey::screen::modes;
use crate::survey::stored::{Record, Survey};
use crate::survey::workloads::ZONE_RTT_MS;

pub(in crate::survey) fn table(survey: &Survey, findings: &Findings) -> Table {
    let (table, shown) = modes::table(survey, findings, &modes::ALL_COLUMNS, |it, _| it.text());
    table.with_note(legend(findings, modes::tail_load(survey), &shown))
}

/// The page has the table at its top.
pub(super) fn findings(survey: &Survey, findings: &Findings, is_page: bool) -> Vec<Block> {
    let record = &survey.record;
    let load = modes::tail_load(survey);
    let mut rows = findings.latencies.iter().filter(|row| row.load == load);
    let deletions = rows.any(|row| row.tail.misses_deletions).then(|| "deletions".to_owned());
    let untested = deletions
        .into_iter()
        .chain(untested(record))
        .reduce(|first, second| format!("{first}; {second}"));
    let mut blocks = Vec::from_iter((!is_page).then(|| Block::from(table(survey, findings))));
    blocks.push(labelled(vec![
        ("Drive", drive::speeds(record)),
        ("Tail", findings.stalls.as_ref().map(stalls)),
        ("Machine", findings.stalls.as_ref().and_then(pauses)),
        ("Rolls", rolls(findings, load)),
        ("Fast", preset::gain(survey, &findings.presets)),
        ("Zones", zones(findings)),
        ("Outage", outage(&findings.outages, record.outage())),
        ("Scale", partitions(findings)),
        ("Untested", untested),
    ]));
    blocks
}

/// What a drive that kept its speed may still do.
fn untested(record: &Record) -> Option<String> {
    let written = drive::gigabytes(record, record.drive.probes.last()?.written_bytes);
    let is_open = !record.drive.is_memory && record.drive.slowdown().is_none();
    is_open.then(|| format!("a write cache or burst credits beyond {written} GB"))
}

fn legend(findings: &Findings, tail_load: Load, shown: &[Figure]) -> String {
    let rows = findings
        .latencies
        .iter()
        .filter(|row| Load::MAIN.contains(&row.load) && row.writer != Writer::Bare);
    let medians = rows.clone().filter_map(|row| row.p50);
    let errors = medians.clone().filter_map(|p50| Some(p50.estimate.range?.1 / p50.value() - 1.0));
    // Beyond 100 %, the marks on the figures say it better.
    let error = median(errors)
        .filter(|error| *error < 1.0)
        .map(|error| format!("p50s typically repeat within {:.0} %", 100.0 * error));
    let mut tails = rows.filter(|row| row.load == tail_load).map(|row| &row.tail);
    let tails = match tails.find(|tail| tail.run_s.is_some() || tail.p90.is_some()) {
        Some(tail) => tail.run_s.map(|seconds| format!("tails from {seconds:.0} s")),
        None => (medians.count() > 0).then(|| "tails need more --budget or --max-write".to_owned()),
    };
    Vec::from_iter(error.into_iter().chain(tails).chain(Figure::legend(shown).map(str::to_owned)))
        .join("; ")
}

fn stalls(Stalls { count, seconds, shares, .. }: &Stalls) -> String {
    let Some(shares) = shares_text(LATE_RECORDS, shares) else {
        return format!("no stall in {seconds:.0} s");
    };
    let both = format!("{} in {seconds:.0} s; {shares}", counted(*count as usize, "stall"));
    if both.len() <= SHARES_WIDTH { both } else { shares }
}

fn pauses(stalls: &Stalls) -> Option<String> {
    let (mode, cost) = stalls.pauses.as_ref()?;
    Some(pauses_text(*cost, &format!("{} ", mode_label(mode))))
}

/// Describes the costliest rolls that were shrunken, or that were not met and could move a p99.
fn rolls(findings: &Findings, load: Load) -> Option<String> {
    let rows = findings.latencies.iter().filter(|row| row.load == load).filter_map(|row| {
        let rolls = row.tail.rolls.as_ref()?;
        let share = rolls.unseen_late_share(row.tail.p99.or(row.tail.worst)?.value());
        let text = unmeasured_rolls(rolls)
            .filter(|_| rolls.is_shrunken() || share > LATE_SHARE_MAX / 2.0)?;
        Some((share, format!("{text} ({})", mode_label(row.mode.name()))))
    });
    rows.max_by(|a, b| a.0.total_cmp(&b.0)).map(|(_, text)| text)
}

fn outage(outages: &Outages, Outage { lag_ms, away_ms, .. }: Outage) -> Option<String> {
    let one = outages.one.writes.map(|time| {
        format!("one follower stops: acks=all is held {} ms (lag limit {lag_ms} ms)", time.text())
    });
    let both = outages.both_in_page_cache().and_then(|(held, rejoin)| {
        let Some(time) = held.writes.map(Figure::text) else {
            return Some(format!(
                "both stop: reads resume {} ms after one catches up",
                rejoin.visible?.text()
            ));
        };
        let share = held.controller.map(|time| format!(" (controller {} ms)", time.text()));
        Some(format!(
            "both stop for {away_ms} ms: acks=all is held {time} ms{}",
            share.unwrap_or_default()
        ))
    });
    one.into_iter().chain(both).reduce(|one, both| format!("{one}.\n{both}"))
}

fn zones(findings: &Findings) -> Option<String> {
    let p50 = |mode| Some(findings.latency(Load::Distant, mode, Acks::All)?.p50?.text());
    let cached = p50(PageCache)?;
    let synced = p50(Fsync)?;
    Some(format!(
        "{ZONE_RTT_MS} ms apart (emulated): acks=all's p50 is {cached} ms, with fsync {synced} ms"
    ))
}

fn partitions(findings: &Findings) -> Option<String> {
    let [_, many] = &findings.partitions;
    let segments = many.segments.p50?.text();
    let journal = many.journal.p50?.text();
    Some(format!(
        "{} partitions: fsync's p50 is {segments} ms, with a journal {journal} ms",
        many.count
    ))
}
