//! Decides which cells (combinations of a workload's settings) share a chart.
//!
//! If the durability mode varies, a chart has one line for each mode. Otherwise it has one line for
//! each combination of the settings that vary. The offered rate is the axis of the load curve.
//! Cells that differ in any remaining setting go into separate groups of charts.

use crate::analysis::results::schema::Cell;
use crate::config::keys::factors_and_part;
use crate::config::keys::replication::factors::Factors;

/// A factor that distinguishes cells.
type Factor = crate::config::keys::factor::Factor<Factors>;

/// The cells that share a set of charts, because they differ only in their rate and in the factors
/// that distinguish the lines.
pub struct Group<'a> {
    /// The group's factors in words, such as `acks=all, 12 partitions`.
    pub label: String,
    /// The lines of the group's charts, in the order of their first cells.
    pub series: Vec<Series>,
    /// The group's cells, in matrix order.
    pub entries: Vec<Entry<'a>>,
}

/// One line of every chart of a group.
pub struct Series {
    /// The display name.
    pub name: String,
    /// The CSS classes of the line's colour and dash pattern. A durability mode has the same
    /// classes in every report.
    pub class: String,
}

/// A cell, and the line on which it is drawn.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    /// The cell.
    pub cell: &'a Cell,
    /// The index of the cell's line in [`Group::series`].
    pub series: usize,
}

/// The cells of a group at one rate.
pub struct Slice<'a> {
    /// The group that the cells belong to.
    pub group: &'a Group<'a>,
    offered: Offered,
    /// The cells at this rate, at most one for each line.
    pub entries: Vec<Entry<'a>>,
}

/// The offered load that the cells (combinations of settings) in one `Slice` have in common. The
/// variants are in the order in which the report shows the loads.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Offered {
    Unpaced,
    /// A percentage of the saturation rate, which was found separately for each line of the chart.
    Share(u32),
    /// Records per second.
    Rate(u64),
}

impl Offered {
    fn to(cell: &Cell) -> Offered {
        match (cell.factors.rate_percent, cell.factors.rate_per_s) {
            (Some(percent), _) => Offered::Share(percent),
            (None, Some(rate_per_s)) => Offered::Rate(rate_per_s),
            (None, None) => Offered::Unpaced,
        }
    }
}

/// The line style of each durability mode. The colour shows how bytes are written, and the dash
/// pattern distinguishes related modes.
const MODES: [(&str, &str); 6] = [
    ("page-cache", "c0"),
    ("page-cache-flush", "c0 d1"),
    ("fsync", "c1"),
    ("direct", "c2"),
    ("direct-fsync", "c3"),
    ("direct-dsync", "c3 d1"),
];

/// The number of colours for other series, which are combined with dash patterns.
const COLOURS: usize = 4;
const DASHES: usize = 3;

/// The factor that makes the lines of a chart if it varies.
const DURABILITY: &str = "durability";
/// The factors that every group's label names, even if all cells share them.
const ALWAYS_NAMED: [&str; 2] = ["acks", DURABILITY];

/// Divides a run's cells into groups, in matrix order.
pub fn of(cells: &[Cell]) -> Vec<Group<'_>> {
    let first = cells.first();
    let varies = |factor: &Factor| {
        let words = |cell: &Cell| factor.words(&cell.factors);
        cells.iter().any(|cell| Some(words(cell)) != first.map(words))
    };
    let by_durability = factors_and_part().any(|factor| factor.key == DURABILITY && varies(factor));
    let in_series =
        |factor: &Factor| varies(factor) && (!by_durability || factor.key == DURABILITY);
    let series: Vec<&Factor> = factors_and_part().filter(|factor| in_series(factor)).collect();
    // Labels omit the factors that all cells share, except acks and durability.
    let in_label = |factor: &&Factor| {
        !in_series(factor) && (varies(factor) || ALWAYS_NAMED.contains(&factor.key))
    };
    let label: Vec<&Factor> = factors_and_part().filter(in_label).collect();

    let mut groups: Vec<Group<'_>> = Vec::new();
    for cell in cells {
        let name = match series.as_slice() {
            [] => cell.factors.durability.clone(),
            some => words(some, &cell.factors),
        };
        let label = words(&label, &cell.factors);
        let index = groups.iter().position(|group| group.label == label).unwrap_or_else(|| {
            groups.push(Group { label, series: Vec::new(), entries: Vec::new() });
            groups.len() - 1
        });
        groups[index].add(cell, name);
    }
    groups
}

fn words(factors: &[&Factor], of: &Factors) -> String {
    let words: Vec<String> = factors.iter().filter_map(|factor| factor.words(of)).collect();
    words.join(", ")
}

impl<'a> Group<'a> {
    fn add(&mut self, cell: &'a Cell, name: String) {
        let known = self.series.iter().position(|series| series.name == name);
        let series = known.unwrap_or_else(|| {
            let class = class(&name, self.series.len());
            self.series.push(Series { name, class });
            self.series.len() - 1
        });
        self.entries.push(Entry { cell, series });
    }

    /// Splits the group's cells by offered load, in ascending order with the unpaced cells first.
    pub fn slices(&'a self) -> Vec<Slice<'a>> {
        let mut loads: Vec<Offered> =
            self.entries.iter().map(|entry| Offered::to(entry.cell)).collect();
        loads.sort_unstable();
        loads.dedup();
        let slice = |offered: Offered| {
            let at_load = |entry: &&Entry<'_>| Offered::to(entry.cell) == offered;
            let entries = self.entries.iter().filter(at_load).copied().collect();
            Slice { group: self, offered, entries }
        };
        loads.into_iter().map(slice).collect()
    }
}

impl Slice<'_> {
    /// Describes the offered load, such as `1000 records/s offered`.
    pub fn label(&self) -> String {
        let mode = self.entries.first().map_or("", |entry| entry.cell.factors.load_mode.as_str());
        match (self.offered, mode) {
            (Offered::Share(percent), _) => format!("{percent} % of saturation offered"),
            (Offered::Rate(rate), _) => format!("{rate} records/s offered"),
            (Offered::Unpaced, "closed") => "closed loop".to_owned(),
            (Offered::Unpaced, _) => "maximum throughput".to_owned(),
        }
    }

    /// Returns whether all cells of the slice ran at the same rate, so that their latencies can be
    /// compared.
    pub fn is_of_one_rate(&self) -> bool {
        let mut rates = self.entries.iter().map(|entry| entry.cell.factors.rate_per_s);
        let first = rates.next();
        rates.all(|rate| Some(rate) == first)
    }

    /// Returns the line on which `entry` is drawn.
    pub fn series(&self, entry: &Entry<'_>) -> &Series {
        &self.group.series[entry.series]
    }
}

fn class(name: &str, index: usize) -> String {
    if let Some((_, class)) = MODES.iter().find(|(mode, _)| *mode == name) {
        return (*class).to_owned();
    }
    match index / COLOURS % DASHES {
        0 => format!("c{}", index % COLOURS),
        dash => format!("c{} d{dash}", index % COLOURS),
    }
}
