//! Keeps a survey within the available disk space and memory.
//!
//! The workloads are already sized to both. A survey that cannot fit at any disk speed is refused
//! before the probes write. The space that the other steps need depends on the measured rates, so
//! it is checked before each repeat, and a step that does not fit is left out with a note.

use std::rc::Rc;

use super::DELETION_COOL_DOWN;
use super::planner::Planner;
use super::steps::Steps;
use crate::config::cells::Cell;
use crate::config::workload::Workload;
use crate::kafka::types::SystemKind;
use crate::runtime::measure::warning::{Severity, Warning};
use crate::studies::shared::memory;
use crate::studies::shared::plan::REPLICAS;
use crate::studies::shared::request::SurveyError;
use crate::studies::shared::schedule::Step;
use crate::studies::shared::segments::{self, MIB, SPARE_SEGMENTS};
use crate::studies::shared::summary::number;
use crate::studies::shared::workloads::{Part, Site};

/// The least free space, in bytes, for a survey without `--need`. With less, the runs at maximum
/// throughput would get segments that a single fetch fills.
const FULL_SPEED_BYTES_MIN: u64 = 800_000_000;
/// The most segments by which a log can exceed its retention. On a disk that is filling up, appends
/// wait once this many are overdue for deletion.
const OVERDUE_SEGMENTS: u64 = 2;
/// The bytes that a short repeat (slice) occupies, as a multiple of its planned bytes. Warming the
/// topic and the comparison writes without brokers add about 60 % to the shortest slice.
const SLICE_FACTOR: f64 = 1.6;
/// The disk space that any survey needs, for the reserves of three clusters and the smallest
/// probes.
const FIXED_BYTES: u64 = 48 * MIB;
/// The factor that is added for the file system's own blocks, as in `ackmark run`.
const FILE_SYSTEM_MARGIN: f64 = 1.1;
/// The fraction of the free space that the runs of a verdict may fill. The value is a convention.
const VERDICT_SPACE_FRACTION: f64 = 0.8;
/// The summary warns if the runs at maximum throughput get segments that are smaller than the
/// user's by at least this factor.
const SHRINKAGE_NOTED: u64 = 4;

/// The disk space or memory that a step lacks.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Shortage {
    #[error("needs {} MB of free space, and has {} MB", needed.div_ceil(1_000_000), free / 1_000_000)]
    Space { needed: u64, free: u64 },
    #[error("needs {} MiB of memory, and has {} MiB", needed.div_ceil(MIB), limit / MIB)]
    Memory { needed: u64, limit: u64 },
}

impl Shortage {
    pub(crate) fn advice(&self) -> &'static str {
        match self {
            Shortage::Space { .. } => "name a directory on a larger volume",
            Shortage::Memory { .. } => {
                "raise the limit (memory.max, memory.high, or `docker run --memory`)"
            }
        }
    }
}

impl Steps<'_> {
    /// Returns whether a repeat of `step` fits beside the older data.
    pub(super) fn has_free_space(&self, step: Step) -> bool {
        self.planner.needed_bytes(&self.planner.sized(step)) <= self.machine.free_bytes()
    }

    /// Returns whether there is room for a repeat of `step`, after deleting older data if necessary.
    pub(super) fn make_room(&mut self, step: Step) -> Result<bool, SurveyError> {
        let workloads = self.planner.sized(step);
        let needed = self.planner.needed_bytes(&workloads);
        let mut free = self.machine.free_bytes();
        // Leave room for the logs of clusters that keep running, which may all double their
        // preallocated space at once.
        let standing = workloads.iter().filter(|(part, _)| part.method(0.0).keeps_clusters);
        let growth = standing.map(|(_, workload)| segment_of_each_log(workload)).sum::<u64>();
        let occupied = self.planner.site.free_bytes.saturating_sub(free);
        if needed <= self.planner.site.free_bytes
            && free < needed.saturating_add(growth.min(occupied))
        {
            self.delete()?;
            if matches!(step, Step::Need | Step::Fast | Step::Lowered) {
                self.machine.sleep(DELETION_COOL_DOWN);
            }
            free = self.machine.free_bytes();
        }
        let free =
            if needed > self.planner.site.free_bytes { self.planner.site.free_bytes } else { free };
        let Err(shortage) = self.planner.check_memory(&workloads).and(check_space(needed, free))
        else {
            return Ok(true);
        };
        let sets_rates = step == Step::Throughput && self.planner.record.need.is_none();
        if step == Step::Need || sets_rates || self.planner.request.steps == [step] {
            return Err(SurveyError::Room(shortage));
        }
        if self.without_room.insert(step) {
            let text = format!("no room for {}: it {shortage}", step.label());
            self.planner.record.note(Warning::new(Severity::Omission, text));
        }
        Ok(false)
    }
}

impl Planner<'_> {
    /// Refuses a survey of `all` steps that cannot fit, whatever the drive's speed.
    pub(super) fn check_room(&self, all: &[Step]) -> Result<(), Shortage> {
        let is_plain = self.record.need.is_none();
        let steps = all.iter().copied().filter(|step| is_plain || *step == Step::Need);
        let workloads: Vec<_> = steps.clone().flat_map(|step| self.sized(step)).collect();
        self.check_memory(&workloads)?;
        let least = if is_plain { FULL_SPEED_BYTES_MIN } else { 0 };
        let known = steps.filter(|step| !step.needs_rates());
        let needed = known.map(|step| self.needed_bytes(&self.sized(step)).max(least)).max();
        check_space(needed.unwrap_or(FIXED_BYTES), self.site.free_bytes)
    }

    /// Gives the runs of a verdict as much disk space as they need to keep the user's segment size,
    /// if it is available.
    ///
    /// A survey's other runs keep to a third of the free space, because they may start on a
    /// half-full volume. A verdict's runs come first, so they can use more.
    pub(super) fn widen_for_verdict(&mut self) {
        let free_bytes = self.site.free_bytes;
        for sized_for in [u64::MAX, free_bytes.saturating_mul(2), free_bytes] {
            self.verdict_free_bytes = sized_for;
            let needed = self.needed_bytes(&self.sized(Step::Need));
            if needed as f64 <= VERDICT_SPACE_FRACTION * free_bytes as f64 {
                break;
            }
        }
    }

    /// Returns a warning if the buffers or segments of `all` steps were shrunk to fit, which their
    /// results would not show.
    pub(super) fn cuts(&self, all: &[Step]) -> Option<Warning> {
        let under = |site: &Site| {
            all.iter().flat_map(|step| self.workloads(*step, site)).collect::<Vec<_>>()
        };
        let own = under(&self.site);
        let ample = under(&Site { memory_bytes: u64::MAX, ..self.site.clone() });
        let pool = |(_, workload): &(Part, Rc<Workload>)| workload.cluster.memory_bytes_max;
        let mut scarce = Vec::new();
        if own.iter().map(pool).ne(ample.iter().map(pool)) {
            scarce.push(format!(
                "buffers were shrunk to fit {} MiB of memory",
                self.site.memory_bytes / MIB
            ));
        }
        // Smaller segments alone are less severe, because they affect only the runs at maximum
        // throughput, which decide no verdict.
        let severity = if scarce.is_empty() { Severity::Omission } else { Severity::Distortion };
        let noted_bytes = segments::wanted_bytes(&self.record) / SHRINKAGE_NOTED;
        let peak = own.iter().find(|(part, _)| *part == Part::PeakSynced);
        if peak.is_some_and(|(_, workload)| workload.cluster.segment_bytes <= noted_bytes) {
            scarce.push(format!(
                "segments were shrunk to fit {} GB of space",
                number(self.site.free_bytes as f64 / 1e9)
            ));
        }
        (!scarce.is_empty()).then(|| {
            Warning::new(severity, format!("{}, which may slow the brokers", scarce.join(" and ")))
        })
    }

    /// Says why `step` would be left out at the rates known so far.
    pub(super) fn shortage(&self, step: Step) -> Option<Shortage> {
        let workloads = self.sized(step);
        let space = check_space(self.needed_bytes(&workloads), self.site.free_bytes);
        self.check_memory(&workloads).and(space).err()
    }

    fn sized(&self, step: Step) -> Vec<(Part, Rc<Workload>)> {
        self.workloads(step, &self.site_of(step))
    }

    fn check_memory(&self, workloads: &[(Part, Rc<Workload>)]) -> Result<(), Shortage> {
        let modes = self.site.modes.len();
        let limit = self.site.memory_bytes;
        let each =
            workloads.iter().map(|(part, workload)| memory::needed_bytes(*part, modes, workload));
        let needed = each.max().unwrap_or(0) + memory::result_bytes(&self.record);
        if needed > limit { Err(Shortage::Memory { needed, limit }) } else { Ok(()) }
    }

    fn needed_bytes(&self, workloads: &[(Part, Rc<Workload>)]) -> u64 {
        let each = workloads.iter().map(|(part, workload)| peak_bytes(*part, workload));
        self.on_fullest_drive(each.fold(0, u64::saturating_add))
    }

    /// Returns the free space that the fullest disk needs if all replicas together take `bytes`.
    fn on_fullest_drive(&self, bytes: u64) -> u64 {
        let copies = (REPLICAS as usize).div_ceil(self.record.devices);
        (FILE_SYSTEM_MARGIN * bytes as f64 * copies as f64 / f64::from(REPLICAS)
            + FIXED_BYTES as f64) as u64
    }
}

fn check_space(needed: u64, free: u64) -> Result<(), Shortage> {
    if needed > free { Err(Shortage::Space { needed, free }) } else { Ok(()) }
}

fn logs(cell: &Cell) -> u64 {
    u64::from(REPLICAS * cell.partitions)
}

fn segment_of_each_log(workload: &Workload) -> u64 {
    workload.cells().iter().map(logs).sum::<u64>() * workload.cluster.segment_bytes
}

/// Returns the most bytes that one repeat of `workload` has on the disks. The logs of every
/// combination in its matrix stay until the last has run.
fn peak_bytes(part: Part, workload: &Workload) -> u64 {
    let cluster = &workload.cluster;
    let cells = workload.cells();
    let factor = if part.method(0.0).keeps_clusters { SLICE_FACTOR } else { 1.0 };
    let of_cell = |(index, cell): (usize, &Cell)| {
        let planned = factor * part.slices() as f64 * workload.planned_cell_bytes(cell) as f64;
        // Only the logs that are being written have segments overdue for deletion, so count those
        // for just one combination of the matrix.
        let segments = SPARE_SEGMENTS + if index == 0 { OVERDUE_SEGMENTS } else { 0 };
        // Retention does not bound Kafka's logs, because Kafka deletes on a timer and does not slow
        // down for a full disk.
        let limit = if cell.system == SystemKind::Ackmark { cluster.retention_bytes } else { None };
        let per_log = limit.unwrap_or(u64::MAX).saturating_add(segments * cluster.segment_bytes);
        per_log.saturating_mul(logs(cell)).min(planned as u64)
    };
    let journals =
        if cluster.journal_directory.is_none() { workload.planned_journal_bytes() } else { 0 };
    cells.iter().enumerate().map(of_cell).fold(journals, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::harness::machine::cpu::examples::server;
    use crate::harness::machine::host_facts::HostFacts;
    use crate::studies::shared::disk_probes::{Drive, Sample};
    use crate::studies::shared::probes::Probes;
    use crate::studies::shared::real::RealMachine;
    use crate::studies::shared::request::{Options, Request};
    use crate::studies::shared::sizing;
    use crate::studies::survey::new_planner;

    const AMPLE: u64 = 1 << 40;
    /// The free bytes of an empty ext4 file system of 2 GiB.
    const SMALL_VOLUME: u64 = 1_900_000_000;

    /// Plans a default survey on a large server.
    fn planned<T>(
        (free_bytes, memory_bytes): (u64, u64),
        bytes_per_s: f64,
        look: impl FnOnce(&mut Steps<'_>, &[Step]) -> T,
    ) -> T {
        let budget = Duration::from_secs(240);
        let request = Request {
            directories: vec![".".into()],
            budget,
            steps: Step::within(budget),
            earlier: None,
            executable: "ackmark".into(),
            options: Options::default(),
        };
        let probes = vec![Sample { written_bytes: 0.0, bytes_per_s }];
        let drive = Drive { probes, ..Drive::default() };
        let facts =
            HostFacts { topology: server(64), cpus: 128.0, memory_bytes, ..HostFacts::default() };
        let host = sizing::describe(&[facts], free_bytes, &drive, &request.options);
        let machine = RealMachine::unopened(&request);
        let probes = Probes::new(&machine, 0.0);
        let planner = new_planner(&request, &probes, (&host, drive), 1, String::new(), None);
        let mut steps = Steps::new(planner.unwrap(), probes);
        let all = steps.planner.budget.steps.clone();
        look(&mut steps, &all)
    }

    #[test]
    fn every_step_fits_a_small_container_and_only_there_is_anything_cut() {
        for (room, cuts) in [
            ((AMPLE, AMPLE), 0),
            ((AMPLE, 2048 * MIB), 0),
            ((AMPLE, 512 * MIB), 1),
            ((SMALL_VOLUME, AMPLE), 1),
            ((SMALL_VOLUME, 512 * MIB), 2),
        ] {
            planned(room, 3e8, |steps, all| {
                steps.planner.check_room(all).unwrap();
                let mut short = all.to_vec();
                short.retain(|step| steps.planner.shortage(*step).is_some());
                // The logs of many partitions keep their segment size, and are left out instead.
                let mut expected = vec![Step::Keyed, Step::KeyedTuned];
                expected.retain(|_| room.0 == SMALL_VOLUME);
                assert_eq!(short, expected, "{room:?}");
                assert_eq!(
                    steps.planner.cuts(all).map_or(0, |cuts| cuts.text.matches(" of ").count()),
                    cuts,
                    "{room:?}"
                );
            });
        }
    }

    #[test]
    fn the_amount_that_a_refusal_names_is_the_least_that_suffices() {
        let check = |room| planned(room, 3e8, |steps, all| steps.planner.check_room(all));
        let Err(Shortage::Space { needed: space, .. }) = check((MIB, AMPLE)) else { panic!() };
        let Err(Shortage::Memory { needed: memory, .. }) = check((AMPLE, MIB)) else { panic!() };
        check((space, memory)).unwrap();
        assert!(check((space - 1, memory)).is_err() && check((space, memory - 1)).is_err());
    }

    #[test]
    fn the_journals_that_fast_chooses_count_as_space_and_as_writes() {
        // This much memory allows four shards, each of which then has enough logs for a journal.
        planned((AMPLE, 8192 * MIB), 3e8, |steps, _| {
            let planner = &steps.planner;
            let journal_bytes = u64::from(REPLICAS) * u64::from(planner.record.plan.shards) * 256;
            let of_two_modes = 2 * journal_bytes * MIB;
            assert_eq!(planner.fixed_bytes(Step::KeyedTuned) as u64, of_two_modes);
            assert_eq!(planner.fixed_bytes(Step::Tuned) as u64, 0);
            let [tuned, untuned] = [Step::KeyedTuned, Step::Keyed].map(|step| {
                let (part, workload) = planner.sized(step).pop().unwrap();
                peak_bytes(part, &workload)
            });
            assert!(tuned >= untuned / 2 + of_two_modes, "{tuned} {untuned}");
            assert!(planner.size(Step::KeyedTuned).1 > 1.9 * planner.size(Step::Tuned).1);
        });
    }

    #[test]
    fn a_long_survey_needs_memory_for_its_results() {
        planned((AMPLE, 512 * MIB), 3e8, |steps, all| {
            steps.planner.record.budget_s = 1_200.0;
            assert!(matches!(steps.planner.check_room(all), Err(Shortage::Memory { .. })));
        });
    }

    #[test]
    fn a_slice_that_would_fill_the_volume_is_left_out_with_one_note() {
        planned((SMALL_VOLUME, AMPLE), 3e9, |steps, all| {
            steps.planner.check_room(all).unwrap();
            assert_eq!([(); 2].map(|()| steps.make_room(Step::Half).unwrap()), [false; 2]);
            let [note] = &steps.planner.record.notes[..] else {
                panic!("{:?}", steps.planner.record.notes)
            };
            assert!(
                note.text.contains("half load: it needs") && note.text.ends_with("1900 MB"),
                "{note}"
            );
        });
    }
}
