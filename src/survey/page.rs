//! A summary as one HTML page: the answers, then pictures, tables and the full reports.

mod pictures;

use super::stored::Survey;
use super::summary::{Summary, Table};
use crate::report::document::{self, Block};
use crate::report::html::{self, Source};

const METHOD: [&str; 2] = [
    "The survey goes round its measurements, so each figure samples its whole length. Latency \
     is measured in short slices that alternate between the modes on running, warm clusters. A \
     slice is set aside if the host was disturbed meanwhile, whatever its latency; at least a \
     third of the slices, the calmest, always count.",
    "A range is a 95 % prediction interval for another survey's figure. A figure from n slices \
     is Tukey's biweight mean of their logarithms; with their spread s, its range is ± t(97.5 \
     %, n − 1) · s · √(2 / n), and wider where neighbouring slices resemble each other. Below \
     eight slices it includes them all. For a p99 it comes from resampling the slices. The \
     ranges of latencies and throughputs also include the host's drift: twice the standard \
     deviation of a steady cell's p50 between the fifths of the survey. Larger changes between \
     surveys are not covered. Where two ranges overlap widely, the difference may be noise. In \
     the tables, bars compare the rows of one column, and the thin line is the range.",
];

pub(crate) fn render(survey: &Survey, summary: &Summary) -> String {
    let started_at = survey.record.started_at.replace('T', " ").replace('Z', " UTC");
    let answers = summary.sections.iter().map(|it| (it.question.to_owned(), it.answers.join(" ")));
    let mut blocks = vec![
        Block::note(format!("{started_at} · {}", summary.host)),
        Block::note(&summary.setup),
        Block::note(&summary.uncertainty),
        match summary.verdict {
            Some(_) => Block::Headline(summary.conclusion.clone()),
            None => Block::note(&summary.conclusion),
        },
        Block::Labelled(answers.collect()),
        Block::Warnings(summary.cautions.clone()),
    ];
    for gallery in pictures::of(survey) {
        let pictures = Block::Gallery(gallery.pictures.into_iter().map(Block::from).collect());
        blocks.push(Block::section(gallery.title, vec![Block::note(gallery.note), pictures]));
    }
    for section in summary.sections.iter().filter(|it| !it.tables.is_empty()) {
        let tables = |on_screen| section.tables.iter().filter(move |it| it.on_screen == on_screen);
        let mut body = Vec::from_iter(tables(true).chain(tables(false)).map(Table::block));
        body.push(Block::note(&section.method));
        blocks.push(Block::section(section.question, body));
    }
    let mut trust = Vec::from(METHOD.map(Block::note));
    trust.push(Block::Warnings(summary.warnings.clone()));
    blocks.extend([Block::section("How far to trust this", trust), full_reports(survey)]);
    document::page("What replicated writes cost on this machine", &blocks)
}

fn full_reports(survey: &Survey) -> Block {
    let sources = survey.results.iter().zip(&survey.record.results).enumerate();
    let reports = sources.map(|(index, (result, name))| {
        let article = html::article(index, &Source { name, result });
        Block::folded(&result.workload.name, vec![Block::Html(article)])
    });
    Block::section("Full reports: percentiles, stages and timelines", reports.collect())
}
