//! Computes the latency for each load, durability mode and writer (a producer, or plain writes
//! without brokers). The median comes from many short repeats (slices), and the tail from one long
//! continuous run.

use super::per_log;
use super::{Rounds, find, has, is_marked};
use crate::analysis::results::schema::Cell;
use crate::analysis::results::storage::Counter;
use crate::config::workload::Preset;
use crate::kafka::types::{Acks, DurabilityMode};
use crate::runtime::measure::stage::Stage;
use crate::studies::shared::figure::Figure;
use crate::studies::shared::judge::usage;
use crate::studies::shared::pool::Pool;
use crate::studies::shared::rolls::Rolls;
use crate::studies::shared::slices::{Slice, undisturbed};
use crate::studies::shared::stored::{Method, Survey};
use crate::studies::shared::tail::Tail;
use crate::studies::shared::workloads::{MODES, PRESET_SLICES, Part};

/// The extent of a percentile curve as a number of nines (3 is p99.9). Each nine has
/// `POINTS_PER_DECADE` points.
pub(crate) const CURVE_DECADES: u32 = 3;
const POINTS_PER_DECADE: u32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Load {
    Light,
    Half,
    Heavy,
    /// Light load across emulated zones.
    Distant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Writer {
    Producer(Acks),
    Bare,
}

/// The latency of one load, durability mode and writer, in milliseconds.
#[derive(Debug)]
pub(crate) struct Latency {
    pub(crate) load: Load,
    pub(crate) mode: DurabilityMode,
    pub(crate) writer: Writer,
    pub(crate) p50: Option<Figure>,
    /// The p50 divided by the p50 of the same load and writer in `page-cache` mode.
    pub(crate) ratio: Option<Figure>,
    /// The p50 divided by the p50 of the same load and writer in `fsync` mode.
    pub(crate) ratio_to_fsync: Option<Figure>,
    /// The fraction of the p50 that was spent waiting for the followers' syncs.
    pub(crate) sync_share: Option<f64>,
    /// The fraction of a typical short repeat's time during which some thread was waiting for a
    /// CPU.
    pub(crate) queued_share: Option<f64>,
    pub(crate) tail: TailLatency,
}

#[derive(Debug, Default)]
pub(crate) struct TailLatency {
    pub(crate) p90: Option<Figure>,
    pub(crate) p99: Option<Figure>,
    pub(crate) worst: Option<Figure>,
    /// Pairs of a percentile, as its number of nines, and its latency.
    pub(crate) curve: Vec<(f64, f64)>,
    pub(crate) run_s: Option<f64>,
    pub(crate) rolls: Option<Rolls>,
    /// Whether the run ended before retention had deleted any segment, so that it omits the cost of
    /// deletions.
    pub(crate) misses_deletions: bool,
}

impl Load {
    /// The loads at which every writer is measured, and which can have tail-latency runs.
    pub(crate) const MAIN: [Load; 2] = [Load::Light, Load::Half];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Load::Light | Load::Distant => "light",
            Load::Half => "half",
            Load::Heavy => "heavy",
        }
    }

    pub(crate) fn slices(self) -> Part {
        match self {
            Load::Light => Part::Light,
            Load::Half => Part::Half,
            Load::Heavy => Part::Heavy,
            Load::Distant => Part::Distant,
        }
    }

    pub(crate) fn unbroken_runs(self) -> Option<Part> {
        match self {
            Load::Light => Some(Part::LightTails),
            Load::Half => Some(Part::HalfTails),
            Load::Heavy | Load::Distant => None,
        }
    }
}

impl From<Acks> for Writer {
    fn from(acks: Acks) -> Writer {
        Writer::Producer(acks)
    }
}

impl Writer {
    pub(crate) const ALL: [Writer; 3] =
        [Writer::Producer(Acks::Leader), Writer::Producer(Acks::All), Writer::Bare];

    fn cell(self, survey: &Survey, part: Part, mode: DurabilityMode) -> Option<&Cell> {
        let Writer::Producer(acks) = self else { return None };
        find(survey, part, |factors| has(factors, mode, acks))
    }

    fn series(self, survey: &Survey, load: Load, mode: DurabilityMode) -> Series {
        if self != Writer::Bare {
            return Series::of(self.cell(survey, load.slices(), mode));
        }
        let bare = survey.record.bare.get(load.slices().name()).into_iter().flatten();
        let own = bare.filter(|slice| slice.durability == mode.name());
        Series::new(&own.cloned().map(Some).collect::<Vec<_>>(), false)
    }
}

impl Latency {
    pub(super) fn all(survey: &Survey, drift: f64) -> Vec<Latency> {
        let mut all = Vec::new();
        for load in [Load::Light, Load::Half, Load::Heavy, Load::Distant] {
            for mode in MODES {
                all.extend(
                    Writer::ALL.map(|writer| Latency::of(survey, load, mode, writer, drift)),
                );
            }
        }
        all
    }

    fn of(
        survey: &Survey,
        load: Load,
        mode: DurabilityMode,
        writer: Writer,
        drift: f64,
    ) -> Latency {
        let series = writer.series(survey, load, mode);
        let p50 = series.p50();
        let ratio_to = |base| Some(p50?.over(writer.series(survey, load, base).p50()?));
        let tail = load.unbroken_runs().and_then(|part| match survey.record.method {
            Method::Slices => Some(TailLatency::of_slices(&series, drift)),
            Method::UnbrokenRuns => {
                TailLatency::of_run(survey, part, writer.cell(survey, part, mode)?, drift)
            }
        });
        Latency {
            load,
            mode,
            writer,
            p50: p50.map(|p50| p50.widened(drift)),
            ratio: ratio_to(DurabilityMode::PageCache),
            ratio_to_fsync: ratio_to(DurabilityMode::Fsync),
            sync_share: writer.cell(survey, load.slices(), mode).and_then(sync_share),
            queued_share: writer.cell(survey, load.slices(), mode).and_then(queued_share),
            tail: tail.unwrap_or_default(),
        }
    }
}

fn queued_share(cell: &Cell) -> Option<f64> {
    let shares: Rounds =
        cell.repeats.iter().map(|slice| usage::queued_share(cell, slice)).collect();
    Figure::of(&shares).map(Figure::value)
}

fn sync_share(cell: &Cell) -> Option<f64> {
    let stages = &cell.stage_bands.iter().find(|band| band.percentile == "p50")?.mean_ns;
    let ns = |stage: Stage| stages.get(stage.name()).copied().unwrap_or(0) as f64;
    // A record that waits for the next fetch waits for the follower's whole fetch cycle, so count
    // the sync's part of that wait too.
    let cycle = [
        Stage::FetchTransfer,
        Stage::FollowerAppend,
        Stage::FollowerSync,
        Stage::AcknowledgeTransfer,
    ];
    let syncing =
        ns(Stage::FollowerSync) * (1.0 + ns(Stage::FetchWait) / cycle.map(ns).iter().sum::<f64>());
    Some(syncing / stages.values().sum::<u64>() as f64).filter(|share| share.is_finite())
}

impl TailLatency {
    fn of_run(survey: &Survey, part: Part, cell: &Cell, drift: f64) -> Option<TailLatency> {
        let tail = Tail::of(cell)?;
        let [p90, p99] = [0.9, 0.99].map(|quantile| {
            Some(Figure {
                marked: is_marked(Some(cell)),
                few_stalls: Some(tail.is_decided_by_few_stalls(quantile)),
                lower_bound: tail.records.is_unanswered_at(quantile),
                ..Figure::from(tail.predicted(quantile)?.widened(drift))
            })
        });
        let lower_bound = tail.records.is_unanswered_at(1.0);
        Some(TailLatency {
            p90,
            p99,
            worst: Figure::of(&[tail.records.quantile_ms(1.0)])
                .map(|worst| Figure { lower_bound, ..worst }),
            curve: curve(&tail.records),
            run_s: Some(tail.length_s),
            misses_deletions: per_log(cell, Counter::Deletions) == 0.0,
            rolls: Rolls::of(&survey.record, survey.result(part)?, cell),
        })
    }

    /// Computes the tail latency from short repeats (slices). Only the surveys of earlier releases
    /// need this.
    fn of_slices(series: &Series, drift: f64) -> TailLatency {
        let [p90, p99] =
            [0.9, 0.99].map(|quantile| Some(series.quantile(quantile)?.widened(drift)));
        TailLatency { p90, p99, curve: curve(&Pool::of(&series.slices)), ..TailLatency::default() }
    }
}

/// Returns the points of the percentile curve, up to the highest percentile for which there are
/// enough batches.
fn curve(records: &Pool) -> Vec<(f64, f64)> {
    let point = |step: u32| {
        let nines = f64::from(step) / f64::from(POINTS_PER_DECADE);
        let quantile = 1.0 - 10_f64.powf(-nines);
        let is_known = records.supports(quantile) && !records.is_unanswered_at(quantile);
        if is_known { Some((nines, records.quantile_ms(quantile)?)) } else { None }
    };
    (POINTS_PER_DECADE / 3..=CURVE_DECADES * POINTS_PER_DECADE).map_while(point).collect()
}

/// The short repeats (slices) of one cell, without those that a disturbance on the host excluded.
pub(super) struct Series {
    slices: Vec<Slice>,
    is_marked: bool,
}

impl Series {
    pub(super) fn of(cell: Option<&Cell>) -> Series {
        Series::new(&Slice::all(cell), is_marked(cell))
    }

    fn new(all: &[Option<Slice>], is_marked: bool) -> Series {
        Series { slices: undisturbed(all).into_iter().flatten().cloned().collect(), is_marked }
    }

    pub(super) fn p50(&self) -> Option<Figure> {
        Some(p50_of(&self.slices)?.marked_if(self.is_marked))
    }

    pub(super) fn quantile(&self, quantile: f64) -> Option<Figure> {
        let records = Pool::of(&self.slices);
        let figure = Figure::from(records.estimate(quantile)?).marked_if(self.is_marked);
        Some(Figure { lower_bound: records.is_unanswered_at(quantile), ..figure })
    }
}

pub(super) fn p50_of(slices: &[Slice]) -> Option<Figure> {
    Figure::of(&slices.iter().map(Slice::p50_ms).collect::<Rounds>())
}

/// The p50 of fsync under each preset, in ms.
#[derive(Debug)]
pub(crate) struct Presets {
    pub(crate) default: Option<Figure>,
    pub(crate) fast: Option<Figure>,
    /// The percentage of the writes under `fast` that overwrote existing blocks instead of
    /// allocating new ones.
    pub(crate) overwritten_percent: Option<u64>,
}

impl Presets {
    pub(super) fn of(survey: &Survey) -> Presets {
        let cells = [None, Some(Preset::Fast.name())].map(|preset| {
            find(survey, Part::Preset, |factors| factors.preset.as_deref() == preset)
        });
        let [default, fast] = cells.map(|cell| {
            Series::new(Slice::all(cell).get(PRESET_SLICES / 2..)?, is_marked(cell)).p50()
        });
        let overwritten_percent = cells[1].and_then(|cell| {
            let storage = cell.storage.as_ref()?;
            let overwrites = storage.count(Counter::Overwrites)?;
            let all = overwrites.saturating_add(storage.count(Counter::AllocatingWrites)?);
            overwrites.saturating_mul(100).checked_div(all)
        });
        Presets { default, fast, overwritten_percent }
    }

    pub(crate) fn ratio(&self) -> Option<Figure> {
        Some(self.fast?.over(self.default?))
    }
}
