//! Renders results as one self-contained HTML file, without scripts or network requests.
//!
//! The HTML report has the topics of the terminal report, and adds a summary, charts and the
//! details of each cell. `groups` decides which cells share a chart, and [`chart`] draws axes and
//! lines.
//!
//! Every number names its location in `result.json`: the JSON pointer is the nearest `data-at` plus
//! `data-of`, and `data-value` is the number found there. `make report-check` verifies them all.

mod breakdown;
mod cells;
pub mod chart;
mod curves;
mod devices;
mod environment;
mod figure;
mod groups;
mod growth;
mod ladder;
mod load;
pub(crate) mod paint;
mod rebalance;
mod summary;
pub(super) mod timeline;

use crate::analysis::report::document::{self, Block, Fold, Section};
use crate::analysis::report::topics::{self, conclusion, overview, warnings};
use crate::analysis::report::{origin, outages};
use crate::analysis::results::schema::{Cell, RunResult};

use self::groups::Group;

/// A result and where it was read from.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// The result's path, as shown to the reader.
    pub name: &'a str,
    /// The run's result.
    pub result: &'a RunResult,
}

/// The largest number of offered rates in a group of cells for which every rate's section starts
/// expanded. With more rates, only the first section does.
const SLICES_OPEN_MAX: usize = 2;

/// The largest number of cells for which the topics under "Details" start expanded.
const CELLS_OPEN_MAX: usize = 24;

const COLUMNS: &str = "ack: from the intended send time to the acknowledgement. commit: until the high watermark \
     passed the record. x page-cache: ack p50 divided by that of the same cell with page-cache. \
     x floor: ack p50 from the actual send time, divided by a hardware lower bound measured in \
     this run.";

const FOOTER: &str = "Made by ackmark from result files alone. Numbers carry their place in \
    result.json in the attributes data-at and data-of.";

/// Renders the HTML report of all `sources`.
pub fn render(sources: &[Source<'_>]) -> String {
    let names: Vec<_> = sources.iter().map(|source| source.result.workload.name.as_str()).collect();
    let link = |(index, source): (usize, &Source<'_>)| {
        (format!("r{index}"), format!("{}, {}", names[index], started_at(source.result)))
    };
    let links = sources.iter().enumerate().filter(|_| sources.len() > 1).map(link);
    let mut blocks = vec![Block::Links(links.collect())];
    if sources.len() > 1 {
        blocks.push(outages::section(
            &sources.iter().map(|source| source.result).collect::<Vec<_>>(),
        ));
    }
    blocks.extend(
        sources.iter().enumerate().map(|(index, source)| Block::Html(article(index, source))),
    );
    blocks.push(Block::note(FOOTER));
    document::page_of_articles(&format!("ackmark: {}", names.join(", ")), &blocks)
}

/// Renders the report of one result, to be embedded in a page that has the style sheet. `index`
/// makes its element ids unique within the page.
pub(crate) fn article(index: usize, source: &Source<'_>) -> String {
    let (result, run) = (source.result, format!("r{index}"));
    let sections = sections(&run, result);
    let mut blocks = vec![
        Block::paragraph(format!("{}; {}", overview::shape(result), overview::setup(result))),
        Block::note(format!("{} · {}", started_at(result), origin::host(result))),
        Block::note(source.name),
        overview::status(result),
        Block::Links(
            sections.iter().map(|section| (section.id.clone(), section.title.clone())).collect(),
        ),
    ];
    blocks.extend(sections.into_iter().map(Block::Section));
    document::article(&run, source.name, &result.workload.name, &blocks)
}

fn started_at(result: &RunResult) -> String {
    result.started_at.replace('T', " ").replace('Z', " UTC")
}

fn sections(run: &str, result: &RunResult) -> Vec<Section> {
    let mut sections = Vec::new();
    let mut add = |id: &str, title: &str, blocks: Vec<Block>| {
        if !blocks.iter().all(Block::is_empty) {
            let (id, title) = (format!("{run}-{id}"), title.to_owned());
            sections.push(Section { title, id, fold: None, blocks });
        }
    };
    let groups = groups::of(&result.cells);
    let summaries = groups.iter().map(|group| {
        let text = summary::sentences(group, &load::knees(group, &result.sweeps)).join(" ");
        Block::section(&group.label, vec![Block::Paragraph(text)])
    });
    // The HTML report's own summary sentences assume a steady load, so for a run with faults they
    // are preceded by the terminal report's conclusion.
    let mut summary = conclusion::of(result);
    summary.retain(|_| result.cells.iter().any(Cell::has_faults));
    summary.extend(summaries.chain([cells::eventful(run, result)]));
    add("summary", "Summary", summary);
    add("events", "Events", vec![outages::section(&[result])]);
    add("doubts", "Warnings", vec![Block::Warnings(warnings::of(result))]);
    let table = overview::table(result, Some(&|cell: &Cell| cells::id(run, cell)));
    add("overview", "All cells", vec![table, Block::note(COLUMNS), overview::legend(result)]);
    add("growth", "Growth", vec![growth::pictures(result)]);
    let scale = curves::scale(&result.cells);
    for (number, group) in groups.iter().enumerate() {
        let mut blocks: Vec<_> = load::section(group, &result.sweeps).into_iter().collect();
        blocks.extend(slices(run, group, scale.as_ref()));
        add(&format!("g{number}"), &group.label, blocks);
    }
    add("details", "Details", details(result));
    let stages = Block::Labelled(breakdown::meanings(&result.cells));
    let mut cells = vec![Block::folded("What the stages are", vec![stages])];
    cells.extend(result.cells.iter().map(|cell| cells::section(run, result, cell)));
    add("cells", "Cell by cell", cells);
    add("environment", "Environment", environment::blocks(result));
    sections
}

fn details(result: &RunResult) -> Vec<Block> {
    let mut topics = topics::details(result);
    for topic in &mut topics {
        if let Block::Section(section) = topic
            && !section.title.is_empty()
        {
            let is_open = result.cells.len() <= CELLS_OPEN_MAX;
            section.fold = Some(Fold { is_open, ..Fold::default() });
        }
    }
    topics
}

/// Returns a section for each offered rate of `group`.
fn slices(run: &str, group: &Group<'_>, scale: Option<&chart::LogScale>) -> Vec<Block> {
    let slices = group.slices();
    let section = |(index, slice): (usize, &groups::Slice<'_>)| {
        let curves = scale.and_then(|scale| curves::block(run, slice, scale));
        let bars = ladder::table(slice).into_iter().chain(breakdown::stacks(slice)).collect();
        let is_open = index == 0 || slices.len() <= SLICES_OPEN_MAX;
        Block::Section(Section {
            title: slice.label(),
            fold: Some(Fold { is_open, ..Fold::default() }),
            blocks: vec![Block::Gallery(curves.into_iter().chain([Block::group(bars)]).collect())],
            ..Section::default()
        })
    };
    slices.iter().enumerate().map(section).collect()
}
