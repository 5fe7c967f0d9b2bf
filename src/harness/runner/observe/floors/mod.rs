//! Measures a run's floors, which are the lowest acknowledgement latencies that this machine
//! allows.
//!
//! The floors are measured before the first cell and after the last, at the cells' rates and on
//! files that are prepared like the cells' logs. Batch sizes are known only afterwards, so a cell
//! with multi-record batches uses only the second measurement.

pub(crate) mod distance;
mod objects;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::Value;

use crate::analysis::results::measured::Measured;
use crate::analysis::results::schema;
use crate::config::cells::{Cell, ClusterVariant};
use crate::config::workload::{Pacing, Workload};
use crate::harness::machine::floor::formula;
use crate::harness::machine::scratch::Scratch;
use crate::harness::machine::{FloorError, FloorSettings, Floors};
use crate::kafka::types::{
    BrokerId, DurabilityMode, LogLayout, Preparation, Replication, StorePlace, SystemKind,
};

use self::objects::{ObjectFloor, ObjectSettings};

/// The highest rate at which a floor (a lower bound on latency) is measured, in operations per
/// second. Syncs cannot keep up with this rate, so a higher one would only prolong the measurement.
const RATE_PER_S_MAX: u32 = 4_000;
/// The shortest time for which each round trip or write that makes up a latency floor is measured.
/// `PART_MAX` is the longest.
const PART_MIN: Duration = Duration::from_millis(100);
const PART_MAX: Duration = Duration::from_secs(1);
/// Each round trip or write that makes up a latency floor is timed for the cell's measured period
/// divided by this number, but for at least `PART_MIN` and at most `PART_MAX`.
const PART_DIVISOR: u32 = 10;

/// The floors (lower bounds on latency) of a run, with one measurement for each rate, batch size
/// and kind of file. Cells with a closed loop, at maximum throughput or at a percentage of
/// saturation have no floor.
#[derive(Debug, Default)]
pub struct RunFloors {
    by_pace: Vec<(Files, Floors)>,
    /// The observed batching of each cell, by cell index. The list is empty before the cells have
    /// run.
    batching: Vec<Option<Batching>>,
    /// The object store's PUT and GET times, for each combination of store profile and object size
    /// in the cells that replicate through the store.
    objects: Vec<ObjectFloor>,
}

/// The kind of file whose writes a cell's acknowledgements wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Files {
    /// Segment files; `None` selects the durability mode's default preparation.
    Segments(Option<Preparation>),
    /// The files of a journal, which are preallocated and reused like recycled segments.
    Journal,
}

impl Files {
    fn of(workload: &Workload, cell: &Cell) -> Files {
        match (cell.system, workload.storage_method(cell)) {
            (_, (LogLayout::Journal, _)) => Files::Journal,
            (SystemKind::Kafka, (_, preparation)) => Files::Segments(Some(preparation)),
            (SystemKind::Ackmark, _) => {
                Files::Segments(workload.cluster_of(cell).segment_preparation)
            }
        }
    }

    fn preparation(self, mode: DurabilityMode) -> Preparation {
        match self {
            Files::Segments(chosen) => match chosen.unwrap_or(Preparation::default_for(mode)) {
                // Preallocate instead of recycling, because the file for this measurement is
                // written only once, like a log before retention begins.
                Preparation::Recycle => Preparation::Fallocate,
                preparation => preparation,
            },
            Files::Journal => Preparation::Fallocate,
        }
    }
}

/// A cell's mean records per batch and batches per second. Both are rounded down to three
/// significant bits, so that the floor stays a lower bound and similar cells share one measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Batching {
    records: u64,
    batches_per_s: u64,
}

impl Batching {
    /// Computes the batching from a cell's totals. Returns `None` if batches averaged fewer than
    /// two records.
    fn new(records: u64, batches: u64, seconds: f64) -> Option<Batching> {
        let coarse = |value: u64| value - value % (1 << value.ilog2().saturating_sub(2));
        let records = records.checked_div(batches).filter(|records| *records > 1)?;
        let batches_per_s = ((batches as f64 / seconds) as u64).max(1);
        Some(Batching { records: coarse(records), batches_per_s: coarse(batches_per_s) })
    }

    fn observed(repeats: &[Measured]) -> Option<Batching> {
        Batching::new(
            repeats.iter().map(|repeat| repeat.counts.sent_records).sum(),
            repeats.iter().map(|repeat| repeat.counts.sent_batches).sum(),
            repeats.iter().map(|repeat| repeat.measured_s).sum(),
        )
    }
}

impl RunFloors {
    /// Estimates how long [`RunFloors::measure`] takes.
    pub(crate) fn expected_duration(workload: &Workload) -> Duration {
        let mut parts: Vec<(Files, FloorSettings, Option<DurabilityMode>)> = Vec::new();
        for cell in workload.cells() {
            let Some(settings) = settings_of(workload, &cell, &[]) else { continue };
            for mode in [None, Some(cell.durability).filter(|mode| mode.is_synced())] {
                let part = (Files::of(workload, &cell), settings, mode);
                if !parts.contains(&part) {
                    parts.push(part);
                }
            }
        }
        // Each rate needs three parts: two round trips and a page-cache write. A syncing mode adds
        // two more: a durable write by one writer, and one by all brokers at once.
        let count = |mode: Option<DurabilityMode>| if mode.is_some() { 2 } else { 3 };
        parts.iter().map(|(_, settings, mode)| settings.part_duration * count(*mode)).sum()
    }

    /// Measures the round trips and writes from which the floors of the cells of `workload` are
    /// computed, in `directory`, until `stop` is set. The batch sizes are those that were observed
    /// in each cell's `repeats`, if it has any.
    ///
    /// # Errors
    /// [`FloorError`]
    pub fn measure(
        workload: &Workload,
        repeats: &[Vec<Measured>],
        directory: &Path,
        stop: &AtomicBool,
    ) -> Result<RunFloors, FloorError> {
        let batching: Vec<_> = repeats.iter().map(|repeats| Batching::observed(repeats)).collect();
        let mut settings: Vec<((Files, FloorSettings), Vec<DurabilityMode>)> = Vec::new();
        let mut objects: Vec<ObjectSettings> = Vec::new();
        for cell in workload.cells() {
            let Some(pace) = settings_of(workload, &cell, &batching) else { continue };
            let object = ObjectSettings::of(workload, &cell, pace.part_duration);
            objects.extend(object.filter(|object| !objects.contains(object)));
            let key = (Files::of(workload, &cell), pace);
            match settings.iter_mut().find(|(known, _)| *known == key) {
                Some((_, modes)) if modes.contains(&cell.durability) => {}
                Some((_, modes)) => modes.push(cell.durability),
                None => settings.push((key, vec![cell.durability])),
            }
        }
        let mut by_pace = Vec::new();
        for ((files, pace), modes) in settings {
            let preparation = |mode| files.preparation(mode);
            by_pace.push((files, Floors::measure(directory, pace, &modes, preparation, stop)?));
        }
        let object = |settings| {
            let scratch = Scratch::create(directory)?;
            let place = match &workload.cluster.buckets {
                Some(url) => StorePlace::S3(url.in_run(scratch.path())),
                None => StorePlace::Folder(scratch.path().to_owned()),
            };
            let zone = workload.cluster.zones.of(BrokerId(1));
            ObjectFloor::measure(settings, place, zone).map_err(|source| FloorError::Io {
                part: "an object".to_owned(),
                directory: directory.to_owned(),
                source,
            })
        };
        let objects = objects.into_iter().take_while(|_| !stop.load(Ordering::Relaxed));
        Ok(RunFloors {
            by_pace,
            batching,
            objects: objects.map(object).collect::<Result<_, FloorError>>()?,
        })
    }

    /// Returns the `later` floors, each pooled with the samples of this earlier measurement if it
    /// had the same settings.
    pub fn merged(self, later: RunFloors) -> RunFloors {
        let pooled = |(files, after): (Files, Floors)| match self.find(files, after.settings) {
            Some(before) => (files, before.clone().merged(after)),
            None => (files, after),
        };
        let by_pace = later.by_pace.into_iter().map(pooled).collect();
        let objects = self.objects.into_iter().zip(later.objects);
        RunFloors {
            by_pace,
            batching: later.batching,
            objects: objects.map(|(before, after)| before.merged(after)).collect(),
        }
    }

    fn find(&self, files: Files, settings: FloorSettings) -> Option<&Floors> {
        let found =
            self.by_pace.iter().find(|(own, floors)| (*own, floors.settings) == (files, settings));
        found.map(|(_, floors)| floors)
    }

    /// Returns the lower bound on the acknowledgement latency of `cell`, if it has one. The floor's
    /// `ratio` field is left unset.
    pub fn of(&self, workload: &Workload, cell: &Cell) -> Option<schema::Floor> {
        let settings = settings_of(workload, cell, &self.batching)?;
        let floors = self.find(Files::of(workload, cell), settings)?;
        let mode = cell.durability;
        let parts = [
            ("round_trip", floors.round_trip_ns()),
            ("followers_round_trip", floors.followers_round_trip_ns()),
            ("page_cache_write", floors.page_cache_write_ns()),
            ("durable_alone", floors.durable_ns(mode, false)),
            ("durable_together", floors.durable_ns(mode, true)),
        ];
        let known = |(name, value): (&str, Option<u64>)| Some((name.to_owned(), value?));
        let floor = schema::Floor {
            formula: formula(mode, cell.acks).to_owned(),
            parts_ns: parts.into_iter().filter_map(known).collect::<BTreeMap<_, _>>(),
            floor_ns: floors.bound_ns(mode, cell.acks)?,
            ratio: None,
        };
        match ObjectSettings::of(workload, cell, settings.part_duration) {
            Some(object) => self.with_object(floor, object, &cell.cluster),
            None => Some(floor),
        }
    }

    /// Adds the object store's latency to `floor`, a lower bound on latency: half the upload
    /// interval, a PUT and a GET. With `Replication::RemoteWalTopic`, also adds one replicated
    /// page-cache write, which announces the object to all brokers.
    fn with_object(
        &self,
        mut floor: schema::Floor,
        settings: ObjectSettings,
        cluster: &ClusterVariant,
    ) -> Option<schema::Floor> {
        let object = self.objects.iter().find(|object| object.settings == settings)?;
        let parts = [
            ("object_open", u64::try_from(cluster.upload_interval.as_nanos() / 2).ok()?),
            ("put", object.put.median_ns()?),
            ("get", object.get.median_ns()?),
        ];
        if cluster.replication == Replication::RemoteWalTopic {
            let [round_trip, write] = ["followers_round_trip", "page_cache_write"];
            floor.floor_ns += floor.parts_ns.get(round_trip)? + 2 * floor.parts_ns.get(write)?;
            floor.formula = format!("{} + R(followers) + 2W", floor.formula);
        }
        floor.floor_ns += parts.iter().map(|(_, part_ns)| part_ns).sum::<u64>();
        floor.parts_ns.extend(parts.map(|(name, part_ns)| (name.to_owned(), part_ns)));
        floor.formula = format!("{} + I/2 + P + G", floor.formula);
        Some(floor)
    }

    /// Returns all measurements as JSON: one entry for each rate and batch size, then one for each
    /// kind of object.
    pub fn to_json(&self) -> Vec<Value> {
        let objects = self.objects.iter().map(ObjectFloor::to_json);
        let pace = |(files, floors): &(Files, Floors)| {
            let mut json = floors.to_json();
            for (index, durable) in floors.durable.iter().enumerate() {
                json["durable"][index]["preparation"] =
                    files.preparation(durable.mode).name().into();
            }
            json
        };
        self.by_pace.iter().map(pace).chain(objects).collect()
    }
}

fn settings_of(
    workload: &Workload,
    cell: &Cell,
    batching: &[Option<Batching>],
) -> Option<FloorSettings> {
    let Pacing::Open { rate_per_s, .. } = cell.pacing else { return None };
    let observed = batching.get(cell.index).copied().flatten();
    let Batching { records, batches_per_s } =
        observed.unwrap_or(Batching { records: 1, batches_per_s: rate_per_s });
    Some(FloorSettings {
        rate_per_second: u32::try_from(batches_per_s).unwrap_or(u32::MAX).min(RATE_PER_S_MAX),
        record_bytes: cell.record_bytes * records as usize,
        broker_count: workload.cluster.replication_factor,
        part_duration: (workload.load.duration / PART_DIVISOR).clamp(PART_MIN, PART_MAX),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_floor_has_the_cell_s_batch_size_and_files() {
        let text = "name = 't'\n[cluster]\nsegment_preparation = 'growing'\n[matrix]\n\
                    durability = ['fsync']\nlog_layout = ['segments', 'journal']";
        let workload = Workload::from_text(Path::new("t.toml"), text).expect("a good workload");
        let batching = [Batching::new(42_000, 2_000, 2.0), Batching::new(2_000, 1_900, 2.0)];
        let floor = |cell: &Cell| {
            let settings = settings_of(&workload, cell, &batching).expect("an open loop");
            let preparation = Files::of(&workload, cell).preparation(cell.durability);
            (settings.record_bytes, settings.rate_per_second, preparation.name())
        };
        let floors: Vec<_> = workload.cells().iter().map(floor).collect();
        assert_eq!(floors, [(20 << 10, 896, "growing"), (1 << 10, 1_000, "fallocate")]);
    }
}
