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

const METHOD: [&str; 2] = [
    "The survey repeats its measurements in rounds, so each median is sampled over the whole \
     survey. Medians come from slices, which are short runs that alternate between the \
     durability modes on warm, reused topics. Tail latencies, throughputs and verdicts come from \
     long unbroken runs, from which nothing is excluded. A slice is excluded if the host was \
     disturbed during it, whatever its latency; the least disturbed third of the slices always \
     counts.",
    "A range is a 95 % prediction interval for the same value in another survey. A value from n \
     slices is Tukey's biweight mean of their logarithms; with their spread s, its range is ± \
     t(97.5 %, n − 1) · s · √(2 / n), and wider if consecutive slices are correlated. With fewer \
     than eight slices, the range includes them all. For tail latency, the range treats the \
     run's stalls as Poisson events; it cannot allow for a longer stall than the run had. The \
     ranges of latencies and throughputs also include the host's drift: twice the standard \
     deviation of a steady workload's p50 between the fifths of the survey. Larger changes \
     between surveys are not covered. Where two ranges overlap widely, the difference may be \
     noise. All bars of a table have one scale, and the thin line is the range.",
];

pub(crate) fn render(survey: &Survey, summary: &Summary) -> String {
    let started_at = survey.record.started_at.replace('T', " ").replace('Z', " UTC");
    let mut blocks = vec![Block::note(format!("{started_at} · {}", drive::heading(survey)))];
    blocks.extend(terminal_summary::answer(survey, summary));
    if let Some(Block::Labelled(lines)) = blocks.last_mut() {
        // Replace the no-break spaces, at which a shell would not split flags that are copied from
        // the report.
        lines.iter_mut().for_each(|(_, text)| *text = text.replace('\u{a0}', " "));
    }
    // The chart that best explains the summary comes directly after it, and is not repeated below.
    let mut timelines = pictures::over_time(survey).into_iter().map(Block::from);
    let mut load_charts = by_load::section(&[("", survey, &summary.findings)]);
    blocks.extend(match (&survey.record.capacity, &survey.record.need) {
        (Some(_), _) => pictures::capacities(&[("", survey)]).map(Block::from),
        (None, Some(_)) => timelines.next(),
        (None, None) => load_charts.take(),
    });
    blocks.push(terminal_summary::particulars::section(survey, summary));
    let mut stalls = terminal_summary::worst_stalls(survey);
    stalls.push(Block::Gallery(timelines.collect()));
    blocks.push(Block::section("Stalls, and latency over time", stalls));
    blocks.extend(load_charts);
    for gallery in pictures::of(survey, &summary.findings) {
        let pictures = Block::Gallery(gallery.pictures.into_iter().map(Block::from).collect());
        blocks.push(Block::section(gallery.title, vec![Block::note(gallery.note), pictures]));
    }
    blocks.push(Block::note(&summary.uncertainty));
    blocks.extend(terminal_summary::sections(summary));
    let mut trust = vec![Block::note(&summary.host), Block::note(&summary.setup)];
    let profile = survey.record.profile();
    let is_search = survey.record.capacity.is_some();
    if profile.has_own_brokers && !is_search {
        trust.extend(METHOD.map(Block::note));
    }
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
