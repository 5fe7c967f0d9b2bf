//! Detects whether a load made no progress for seconds. Such a stall may outlast the run, and then
//! leaves no completed record from which to name its cause.

use super::SATURATED;
use super::drive_use::series;
use super::queues::Run;
use crate::analysis::results::devices::{DeviceUse, UTILISATION, WRITE_BACK_WRITTEN, WRITTEN};
use crate::analysis::results::schema::Cell;
use crate::studies::shared::slices::LATE_TIMER;
use crate::studies::shared::tail::records_by_second;

/// The fewest consecutive whole seconds without an acknowledgement that count as a standstill, in
/// addition to the linger's whole seconds. The value is a convention.
const SECONDS_MIN: usize = 2;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Standstill {
    pub(crate) seconds: usize,
    /// Whether a disk was busy with requests during the standstill, but wrote nothing.
    pub(super) is_the_drives: bool,
    /// Whether the watchdog timer kept firing nearly on time, so that a lack of CPU time cannot
    /// explain the standstill.
    pub(super) had_cpus: bool,
}

impl Standstill {
    pub(super) fn longest(Run { need, cell, repeat, .. }: Run<'_>) -> Option<Standstill> {
        let all: Vec<_> = records_by_second(repeat).enumerate().collect();
        let still = all.split(|(_, records)| *records > 0.0).max_by_key(|seconds| seconds.len())?;
        let has_hung = |device: &DeviceUse| {
            let [bytes, busy] = [WRITTEN, UTILISATION]
                .map(|metric| series(cell, device, metric).unwrap_or_default());
            let hung = still.iter().filter(|(second, _)| {
                bytes.get(*second) == Some(&0.0) && busy.get(*second) >= Some(&SATURATED)
            });
            2 * hung.count() >= still.len()
        };
        (still.len() >= SECONDS_MIN + need.linger().as_secs() as usize).then(|| Standstill {
            seconds: still.len(),
            is_the_drives: cell.devices.iter().any(has_hung),
            had_cpus: LATE_TIMER.amount(&repeat.contamination) / 1e6 < still.len() as f64 / 2.0,
        })
    }
}

/// Returns the longest time, in seconds, for which a disk stored nothing during the write-back
/// after a load.
pub(super) fn write_back_pause_s(cell: &Cell) -> f64 {
    // A fast disk finishes before the others, so only a gap that is followed by more writes counts.
    let counted = cell.devices.iter().filter_map(|device| {
        let bytes = series(cell, device, WRITE_BACK_WRITTEN)?;
        Some(bytes.rsplit(|bytes| *bytes > 0.0).skip(1).map(<[f64]>::len).max().unwrap_or(0) as f64)
    });
    let syncs = cell.write_back().into_iter().flat_map(|logs| &logs.drives);
    let levels = syncs
        .flat_map(|sync| sync.dirty_bytes.chunk_by(|a, b| a.1 == b.1))
        .filter(|level| level[0].1 > 0);
    let followed = levels.map(|level| level[level.len() - 1].0 - level[0].0).reduce(f64::max);
    // Take the shorter of the two measurements. Pages become clean in bunches, and an idle disk
    // still writes now and then, so neither is reliable alone.
    counted.reduce(f64::max).into_iter().chain(followed).reduce(f64::min).unwrap_or(0.0)
}
