//! What fsync and O_DIRECT add to an acknowledgement, and how much of it a bare writer pays too.

use super::{Rounds, counted, drift, find, is_marked, mode_label, preset, rate_text, tails};
use crate::survey::estimate::Estimate;
use crate::survey::pool::Pool;
use crate::survey::slices::{Slice, undisturbed};
use crate::survey::stored::Survey;
use crate::survey::summary::{Entry, Row, Section, Table, number, quantity};
use crate::survey::workloads::{MODES, Part};

pub(in crate::survey) const LOADS: [(&str, Part); 2] =
    [("light", Part::Light), ("half", Part::Half)];
pub(in crate::survey) const ALL: Writer = Writer::Acks("all");
pub(in crate::survey) const ONE: Writer = Writer::Acks("1");
const BY_ACKS: [(&str, Part, Writer); 4] = [
    ("light, acks=1", Part::Light, ONE),
    ("light, acks=all", Part::Light, ALL),
    ("half, acks=1", Part::Half, ONE),
    ("half, acks=all", Part::Half, ALL),
];

const METHOD: &str = "Latency runs from the time a record was due to its acknowledgement. acks=1 \
    waits for the leader, acks=all for every in-sync replica. The page cache does not survive a \
    power loss; fsync and O_DIRECT (mode direct-dsync) wait for the device. Light load runs on one \
    shard, a request for each record, at a rate at which requests do not queue for a CPU. Half and heavy load are a half and three quarters of what the \
    slowest mode carried when the rates were chosen; their batches linger for 1 ms, which is part \
    of every latency. The bare writer is a thread for each replica and shard that appends and syncs \
    whatever is due, at the same pace and linger, with no broker or network; a record counts once \
    all three replicas have it. A p50 is a robust mean of the slices' medians. The higher percentiles come from one \
    unbroken run of each cell, through rolls, write-back and retention, with segments scaled down \
    where the load would not fill six. Light load gets such runs from --budget 10m on, or without \
    half load; the bare writer gets none.";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::survey) enum Writer {
    Acks(&'static str),
    Bare,
}

/// The undisturbed slices of one load, mode and writer.
pub(in crate::survey) struct Series {
    pub(in crate::survey) slices: Vec<Slice>,
    is_marked: bool,
}

impl Series {
    pub(in crate::survey) fn of(survey: &Survey, part: Part, mode: &str, writer: Writer) -> Series {
        let (all, is_marked) = match writer {
            Writer::Acks(acks) => {
                let cell = find(survey, part, |it| it.durability == mode && it.acks == acks);
                (Slice::all(cell), is_marked(cell))
            }
            Writer::Bare => {
                let bare = survey.record.bare.get(part.name()).into_iter().flatten();
                (bare.filter(|it| it.durability == mode).cloned().map(Some).collect(), false)
            }
        };
        Series::new(&all, is_marked)
    }

    pub(super) fn new(all: &[Option<Slice>], is_marked: bool) -> Series {
        Series { slices: undisturbed(all).into_iter().flatten().cloned().collect(), is_marked }
    }

    pub(in crate::survey) fn p50(&self) -> Option<Estimate> {
        Estimate::of(&self.slices.iter().map(Slice::p50_ms).collect::<Rounds>())
    }

    pub(in crate::survey) fn p99(&self) -> Option<Estimate> {
        Pool::of(&self.slices).estimate(0.99)
    }

    pub(in crate::survey) fn entry(&self, figure: impl Fn(&Series) -> Option<Estimate>) -> Entry {
        Entry::from(figure(self)).marked_if(self.is_marked)
    }
}

impl From<Vec<Slice>> for Series {
    fn from(slices: Vec<Slice>) -> Series {
        Series { slices, is_marked: false }
    }
}

pub(super) type Percentile = fn(&Series) -> Option<Estimate>;

pub(super) fn section(survey: &Survey) -> Section {
    let series = |part, mode: &str, writer| Series::of(survey, part, mode, writer);
    let drift = drift::of(survey);
    let answer = |(name, part): (&str, Part)| {
        let clause = |mode: &&str| {
            let ratio = quantity(&ratio(survey, part, mode, ALL).estimate()?, "x");
            Some(format!("{ratio} with {}", mode_label(mode)))
        };
        let clauses = Vec::from_iter(MODES[1..].iter().filter_map(clause)).join(" and ");
        (!clauses.is_empty()).then(|| format!("At {name} load, acks=all's p50 is {clauses}."))
    };
    let by_acks = |id, title: &str, modes: &[&str], of: &dyn Fn(Part, &str, Writer) -> Entry| {
        let row = |mode: &&str| Row {
            label: mode_label(mode).to_owned(),
            entries: BY_ACKS.map(|(_, part, writer)| of(part, mode, writer)).into(),
        };
        let columns = BY_ACKS.map(|(name, ..)| name).into();
        let rows = modes.iter().map(row).collect();
        Table { id, title: title.to_owned(), columns, rows, is_main: false }
    };
    Section {
        question: "What do fsync and O_DIRECT cost against the page cache?",
        answers: LOADS.into_iter().filter_map(answer).chain(share(survey)).collect(),
        tables: vec![
            by_acks("p50_ms", "Median latency in ms", &MODES, &|part, mode, writer| {
                series(part, mode, writer).entry(Series::p50).widened(drift)
            }),
            by_acks(
                "p50_ratio",
                "Median latency as a multiple of the page cache's",
                &MODES[1..],
                &|part, mode, writer| ratio(survey, part, mode, writer),
            ),
            by_acks("p99_ms", "99th percentile in ms", &MODES, &|part, mode, writer| {
                tails::quantile(survey, part, mode, writer, 0.99)
            }),
            latencies(survey, drift),
            Table {
                is_main: true,
                ..by_acks("p90_ms", "90th percentile in ms", &MODES, &|part, mode, writer| {
                    tails::quantile(survey, part, mode, writer, 0.9)
                })
            },
            by_acks("worst_ms", "The slowest record, in ms", &MODES, &|part, mode, writer| {
                tails::worst(survey, part, mode, writer)
            }),
            preset::table(survey),
        ],
        method: match survey.result(Part::Preset) {
            Some(_) => format!("{METHOD} {}", preset::METHOD),
            None => METHOD.to_owned(),
        },
    }
}

/// Of its p50 to the page cache's.
pub(super) fn ratio(survey: &Survey, part: Part, mode: &str, writer: Writer) -> Entry {
    let [own, cached] = [mode, MODES[0]].map(|mode| Series::of(survey, part, mode, writer));
    let ratio = own.p50().zip(cached.p50()).map(|(own, cached)| own.over(cached));
    Entry::from(ratio).marked_if(own.is_marked || cached.is_marked)
}

/// Whose latency it is.
fn share(survey: &Survey) -> Option<String> {
    let p50 = |writer| Series::of(survey, Part::Light, MODES[1], writer).p50();
    let [all, bare] = [p50(ALL)?, p50(Writer::Bare)?];
    let cell = find(survey, Part::Light, |it| it.durability == MODES[1] && it.acks == "all")?;
    let stages = &cell.stage_bands.iter().find(|band| band.percentile == "p50")?.mean_ns;
    // A follower fetches again only once it has synced.
    let syncing = ["follower_fetch_wait", "follower_sync"].iter().filter_map(|it| stages.get(*it));
    let share = syncing.sum::<u64>() as f64 / stages.values().sum::<u64>() as f64;
    (!all.is_too_noisy() && !bare.is_too_noisy()).then(|| {
        format!(
            "fsync at light load takes a bare writer {} ms and the brokers {} ms. They wait for syncs \
             for {:.0} % of that; the rest is CPU time, waits for a CPU, and the network.",
            number(bare.median),
            number(all.median),
            100.0 * share,
        )
    })
}

fn latencies(survey: &Survey, drift: f64) -> Table {
    let row = |mode: &str, writer: Writer| {
        let entries = LOADS.into_iter().flat_map(|(_, part)| {
            let series = Series::of(survey, part, mode, writer);
            [
                series.entry(Series::p50).widened(drift),
                tails::quantile(survey, part, mode, writer, 0.99),
            ]
        });
        let label = match writer {
            Writer::Acks(acks) => format!("{}, acks={acks}", mode_label(mode)),
            Writer::Bare => format!("{}, bare writer", mode_label(mode)),
        };
        Row { label, entries: entries.collect() }
    };
    let rows = MODES.iter().flat_map(|mode| [ONE, ALL, Writer::Bare].map(|it| row(mode, it)));
    let has_figure = |row: &Row| row.entries.iter().any(|it| it.estimate().is_some());
    let [light, half] = LOADS.map(|(_, part)| rate_text(survey, part));
    let slices = LOADS.iter().filter_map(|(_, part)| survey.cells(*part).first());
    let slices = counted(slices.map(|cell| cell.repeats.len()).min().unwrap_or(0), "slice");
    Table {
        id: "latency_ms",
        title: format!(
            "Latency in ms at light ({light}) and half load ({half}); each p50 from {slices}"
        ),
        columns: vec!["light, p50", "light, p99", "half, p50", "half, p99"],
        rows: rows.filter(has_figure).collect(),
        is_main: true,
    }
}
