//! Renders a history as one HTML file, without scripts or network requests. The report opens with
//! the latest run's outcome and a line for each event, followed by a chart for each metric with a
//! colour for each durability mode.

mod chart;
mod latest;

use std::cmp::Reverse;

use crate::analysis::report::document::{self, Block, Fold, Section, Table};
use crate::analysis::report::words::capitalised;

use super::entry::Entry;
use super::events::{Event, Overview};
use super::series::Series;
use super::text;

/// The number of latest runs in the table below a chart. `--export csv` has all runs.
const TABLE_RUNS_MAX: usize = 20;

/// Renders `trends`, whose newest run is `latest`, as a self-contained HTML report.
pub(crate) fn render(workload: &str, latest: &Entry, trends: &[Series]) -> String {
    let overview = Overview::of(trends);
    let mut blocks = Vec::from(latest::blocks(latest));
    blocks.push(Block::Paragraph(capitalised(&text::headline(&overview))));
    blocks.extend(overview.newest_first().map(|(number, event)| line(&overview, number, event)));
    blocks.extend([Block::Note(text::scope(trends).join("\n")), legend()]);

    let drawn = (0..trends.len()).filter(|&series| !trends[series].points.is_empty());
    let mut cells = grouped(drawn, |series| &overview.titles[series].without_mode);
    sort_by_interest(&overview, &mut cells);
    let sections: Vec<Section> =
        (1..).zip(&cells).map(|(number, cell)| section(&overview, number, cell)).collect();
    if sections.len() > 1 {
        let links = sections.iter().map(|section| (section.id.clone(), section.title.clone()));
        blocks.push(Block::Links(links.collect()));
    }
    blocks.extend(sections.into_iter().map(Block::Section));
    document::page(&format!("{workload} over time"), &blocks)
}

/// Sorts `groups` of series so that those that failed in their latest run come first, followed by
/// those with the most recent step or drift. Groups that are no longer measured come last.
fn sort_by_interest(overview: &Overview<'_>, groups: &mut [Vec<usize>]) {
    groups.sort_by_cached_key(|group| {
        let slots = group.iter().filter_map(|&series| overview.timeline.slots_of[series].last());
        let is_failing = group
            .iter()
            .map(|&series| &overview.trends[series])
            .any(|trend| trend.failures.last().is_some_and(|&at| at + 1 == trend.points.len()));
        let latest_change = overview.events.iter().rposition(|event| {
            event.movements().any(|(finding, _)| group.contains(&finding.series))
        });
        Reverse((slots.max().copied(), is_failing, latest_change))
    });
}

fn legend() -> Block {
    Block::Note(format!(
        "Each dot is a run: point at it to see its commit, date and value. A ring marks a value that failed \
         the regression gate. A hollow dot is a rerun \
         of an older commit, which moves no baseline. Lines are the fitted baselines and drifts. \
         In charts of up to {} runs, thin bars are 95 % confidence intervals. A flag has the \
         number of a change above, and the shade behind it covers the runs in which a step may lie. \
         Before its latest {} runs, a long series shows only the lowest, the median and the highest \
         run of each period.",
        chart::SPARSE_RUNS_MAX,
        chart::RECENT_RUNS
    ))
}

/// Returns the one-line description of `event` (a change, with all the metrics that it moved),
/// which unfolds to list those metrics. If any got worse, the list is made of warnings, for which
/// the style sheet colours the line.
fn line(overview: &Overview<'_>, number: usize, event: &Event<'_>) -> Block {
    let mut details = text::detail_lines(overview, event);
    if details.is_empty() {
        details.push(format!("{} series continue across this change.", event.findings.len()));
    }
    Block::Section(Section {
        title: format!("{number}. {}", capitalised(&text::when(overview, event))),
        id: format!("change-{number}"),
        fold: Some(Fold { is_open: false, gist: text::what(overview, event) }),
        blocks: vec![if event.is_worse() {
            Block::Warnings(details)
        } else {
            Block::List(details)
        }],
    })
}

/// Returns the section with the charts of the series in `cell`, which differ only in their metric
/// and their durability mode.
fn section(overview: &Overview<'_>, number: usize, cell: &[usize]) -> Section {
    let axis = slots(overview, cell);
    let figure = |mut metric: Vec<usize>| {
        metric.sort_by_key(|&series| overview.titles[series].mode);
        let chart = chart::render(overview, &metric, &axis);
        Block::group(vec![Block::Html(chart), latest_runs(overview, &metric)])
    };
    let mut metrics = grouped(cell.iter().copied(), |series| &overview.trends[series].figure);
    sort_by_interest(overview, &mut metrics);
    Section {
        title: overview.titles[cell[0]].without_mode.clone(),
        id: format!("cell-{number}"),
        fold: None,
        blocks: vec![Block::Gallery(metrics.into_iter().map(figure).collect())],
    }
}

/// Returns a table of the values of a chart's latest runs, for readers who cannot hover over the
/// dots.
fn latest_runs(overview: &Overview<'_>, metric: &[usize]) -> Block {
    let names: Vec<&str> = metric.iter().map(|&series| chart::name(overview, series)).collect();
    let mut table = Table::new(&["commit"]).numbers(&names).numbers(&["started", "ackmark"]);
    for slot in slots(overview, metric).iter().rev().take(TABLE_RUNS_MAX) {
        let point_of = |series: usize| {
            let index = overview.timeline.slots_of[series].binary_search(slot).ok()?;
            Some(&overview.trends[series].points[index])
        };
        let Some(run) = metric.iter().find_map(|&series| point_of(series)) else { continue };
        let remark = |words: &'static str, points: fn(&Series) -> &[usize]| {
            let is_marked = metric.iter().any(|&series| {
                let slots = &overview.timeline.slots_of[series];
                points(&overview.trends[series]).iter().any(|&at| slots[at] == *slot)
            });
            if is_marked { words } else { "" }
        };
        let rerun = remark(" (rerun)", |trend| &trend.reruns);
        let failed = remark(" (failed)", |trend| &trend.failures);
        let mut row = vec![Some(format!("{}{rerun}{failed}", text::commit(&run.commit)))];
        row.extend(metric.iter().map(|&series| {
            point_of(series).map(|point| text::value(&overview.trends[series], point.value))
        }));
        row.extend([Some(run.started_at.clone()), Some(run.version.clone())]);
        table.push(row);
    }
    Block::folded("Latest runs", vec![table.into()])
}

/// Returns the positions (slots) on the shared time axis at which any of `series` has a point, in
/// ascending order.
fn slots(overview: &Overview<'_>, series: &[usize]) -> Vec<usize> {
    let mut is_used = vec![false; overview.timeline.slots.len()];
    for &slot in series.iter().flat_map(|&series| &overview.timeline.slots_of[series]) {
        is_used[slot] = true;
    }
    (0..is_used.len()).filter(|&slot| is_used[slot]).collect()
}

/// Groups the indexes of series by `name`, in the order in which the names first appear.
fn grouped<'a>(
    series: impl Iterator<Item = usize>,
    name: impl Fn(usize) -> &'a String,
) -> Vec<Vec<usize>> {
    let mut groups: Vec<Vec<usize>> = Vec::new();
    for series in series {
        match groups.iter_mut().find(|group| name(group[0]) == name(series)) {
            Some(group) => group.push(series),
            None => groups.push(vec![series]),
        }
    }
    groups
}
