//! Builds a survey's HTML report: the summary first, then charts, tables and the full report of
//! each workload.

pub(crate) mod by_load;
pub(crate) mod pictures;

use super::questions::drive;
use super::stored::Survey;
use super::summary::Summary;
use super::terminal_summary;
use crate::analysis::report::document::{self, Block};
use crate::analysis::report::html::{self, Source};
use crate::studies::survey::charts;

pub(crate) fn render(survey: &Survey, summary: &Summary) -> String {
    let started_at = survey.record.started_at.replace('T', " ").replace('Z', " UTC");
    let mut blocks = vec![Block::note(format!("{started_at} · {}", drive::heading(survey)))];
    let mut answer = terminal_summary::answer(survey, summary).into_iter();
    // A survey's charts stand between its headline and its table.
    blocks.extend(answer.next());
    blocks.extend(summary.findings.as_ref().and_then(|own| charts::section(&[("", own)])));
    blocks.extend(answer);
    if let Some(Block::Labelled(lines)) = blocks.last_mut() {
        // Replace the no-break spaces, at which a shell would not split flags that are copied from
        // the report.
        lines.iter_mut().for_each(|(_, text)| *text = text.replace('\u{a0}', " "));
    }
    // The chart that best explains the summary comes directly after it, and is not repeated below.
    let mut timelines = pictures::over_time(survey).into_iter().map(Block::from);
    blocks.extend(match (&survey.record.capacity, &survey.record.need) {
        (Some(_), _) => pictures::capacities(&[("", survey)]).map(Block::from),
        (None, Some(_)) => timelines.next(),
        (None, None) => None,
    });
    blocks.push(terminal_summary::particulars::section(survey, summary));
    let mut stalls = terminal_summary::worst_stalls(survey);
    stalls.push(Block::Gallery(timelines.collect()));
    blocks.push(Block::section("Stalls, and latency over time", stalls));
    blocks.extend(by_load::section(&[("", survey)]));
    blocks.push(Block::note(&summary.uncertainty));
    blocks.extend(terminal_summary::sections(summary));
    let mut trust = vec![Block::note(&summary.host), Block::note(&summary.setup)];
    let profile = survey.record.profile();
    let is_search = survey.record.capacity.is_some();
    trust.push(Block::Warnings([&summary.cautions[..], &summary.warnings].concat()));
    blocks.extend([Block::section("How far to trust this", trust), full_reports(survey)]);
    document::page(
        if is_search { "How much load is sustained?" } else { profile.page_title },
        &blocks,
    )
}

fn full_reports(survey: &Survey) -> Block {
    let sources = survey.results.iter().zip(&survey.record.results).enumerate();
    let reports = sources.map(|(index, (result, name))| {
        let article = html::article(index, &Source { name, result });
        Block::folded(&result.workload.name, vec![Block::Html(article)])
    });
    Block::section("Full reports: percentiles, stages and timelines", reports.collect())
}
