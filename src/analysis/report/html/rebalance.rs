//! Draws a chart of which consumer group member owned which partition over time.

use crate::analysis::report::document::{Block, Picture};
use crate::analysis::results::schema::{Cell, GroupRepeat, PartitionTimeline};

use super::chart::{Chart, Line, LinearScale, LogScale, Mark, Tick, path, stagger, thin_labels};

/// The maximum number of partitions in the chart, beyond which the rows could not be told apart.
const PARTITIONS_MAX: usize = 32;
/// The number of distinct colours for members.
const COLOURS: u32 = 8;
/// The fraction of a partition's row height that its delay curve may use.
const DELAY_ROOM: f64 = 0.45;
/// The interval between samples of a partition's delay, in seconds.
const DELAY_STEP_S: f64 = 0.25;

/// Returns the ownership chart of the first repeat of `cell` that ran a consumer group.
pub fn owners(cell: &Cell) -> Option<Block> {
    let (repeat, group) =
        cell.repeats.iter().find_map(|one| Some((one.repeat, one.group.as_ref()?)))?;
    let shown = &group.partitions[..group.partitions.len().min(PARTITIONS_MAX)];
    let ends = shown.iter().flat_map(|one| one.owners.iter().map(|owner| owner.until_us));
    let x = LinearScale { high: (ends.max()? as f64 / 1e6).max(1.0) };
    let row = |index: usize| (index as f64 + 0.5) / shown.len() as f64;
    let mut members: Vec<u32> =
        shown.iter().flat_map(|one| one.owners.iter().map(|owner| owner.member)).collect();
    members.sort_unstable();
    members.dedup();
    let mut lines: Vec<Line> =
        members.iter().map(|member| bands(shown, *member, &x, row)).collect();
    lines.push(pauses(shown, &x, row));
    lines.extend(delays(shown, &x, row));
    let y_ticks = (0..shown.len()).map(|index| Tick { at: row(index), label: index.to_string() });
    let chart = Chart {
        description: format!("Owners of the partitions of {}", cell.name),
        y_title: "partition".to_owned(),
        x_title: "seconds since the measured period began".to_owned(),
        y_ticks: y_ticks.collect(),
        x_ticks: thin_labels(x.x_ticks(|value| value.to_string())),
        lines,
        marks: marks(group, &x),
    };
    let mut legend: Vec<_> =
        members.iter().map(|member| (colour(*member), format!("member {member}"))).collect();
    legend.push(("pause".to_owned(), "pause".to_owned()));
    let picture = Picture { title: "Who read which partition".to_owned(), chart, legend };
    Some(Block::group(vec![picture.into(), Block::Note(caption(repeat, group, shown.len()))]))
}

fn colour(member: u32) -> String {
    format!("m{}", member % COLOURS)
}

/// Returns the bands that show when `member` owned each partition. `row` gives a partition's
/// position from the top.
fn bands(
    partitions: &[PartitionTimeline],
    member: u32,
    x: &LinearScale,
    row: impl Fn(usize) -> f64,
) -> Line {
    let owned = partitions.iter().enumerate().flat_map(|(index, partition)| {
        let y = 1.0 - row(index);
        let own = partition.owners.iter().filter(move |owner| owner.member == member);
        own.flat_map(move |owner| stretch(x, (owner.from_us, owner.until_us), y))
    });
    Line { class: format!("band {}", colour(member)), path: path(owned), values: String::new() }
}

fn pauses(partitions: &[PartitionTimeline], x: &LinearScale, row: impl Fn(usize) -> f64) -> Line {
    let paused = partitions.iter().enumerate().flat_map(|(index, partition)| {
        let y = 1.0 - row(index);
        partition.pauses_us.iter().flat_map(move |pause| stretch(x, *pause, y))
    });
    Line { class: "pause".to_owned(), path: path(paused), values: String::new() }
}

/// Returns the delay curve of each partition, drawn above its row, or `None` if no partition had
/// any delay.
fn delays(
    partitions: &[PartitionTimeline],
    x: &LinearScale,
    row: impl Fn(usize) -> f64,
) -> Option<Line> {
    let all = partitions.iter().flat_map(|partition| &partition.delay_us);
    let y = LogScale::of(all.map(|delay_us| *delay_us as f64))?;
    let height = DELAY_ROOM / partitions.len() as f64;
    let points = partitions.iter().enumerate().flat_map(|(index, partition)| {
        let foot = 1.0 - row(index);
        let late = partition.delay_us.iter().enumerate().map(move |(step, delay_us)| {
            let at = (step as f64 + 0.5) * DELAY_STEP_S;
            (*delay_us > 0).then(|| (x.share(at), foot + height * y.share(*delay_us as f64)))
        });
        late.chain([None])
    });
    Some(Line { class: "delay".to_owned(), path: path(points), values: String::new() })
}

fn stretch(x: &LinearScale, (from_us, until_us): (u64, u64), y: f64) -> [Option<(f64, f64)>; 3] {
    let place = |time_us: u64| Some((x.share(time_us as f64 / 1e6), y));
    [place(from_us), place(until_us), None]
}

fn marks(group: &GroupRepeat, x: &LinearScale) -> Vec<Mark> {
    let mark = |event: &crate::analysis::results::schema::EventCost| {
        let from = x.share(event.at_us as f64 / 1e6);
        Mark { from, to: from, label: event.kind.clone(), level: 0 }
    };
    let mut marks: Vec<Mark> = group.events.iter().map(mark).collect();
    stagger(&mut marks);
    marks
}

fn caption(repeat: usize, group: &GroupRepeat, shown: usize) -> String {
    let of = match group.partitions.len() {
        all if all > shown => format!("The first {shown} of {all} partitions. "),
        _ => String::new(),
    };
    format!(
        "Repeat {repeat}. {of}The thin line over a row is the longest time from committed to \
         processed in each quarter of a second (log)."
    )
}
