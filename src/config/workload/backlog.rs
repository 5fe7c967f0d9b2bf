//! Checks a workload's backlog against its retention, rate and duration.

use super::{Load, Workload};
use crate::config::cells::Cell;
use crate::config::read::ConfigError;
use crate::config::typed::Reader;
use crate::config::units::{show_duration, show_size};

pub(super) fn check(reader: &Reader<'_, Load>, workload: &Workload) -> Result<(), ConfigError> {
    let load = &workload.load;
    if load.backlog_bytes == 0 {
        return Ok(());
    }
    let problem = |cell: &Cell| {
        if load.until_steady {
            return Some("must be 0 with load.duration = \"steady\"".to_owned());
        }
        let retained = workload.cluster.retention_bytes.unwrap_or(u64::MAX);
        if retained.saturating_mul(cell.partitions.into()) <= load.backlog_bytes {
            return Some("must be less than cluster.retention_bytes of all partitions".to_owned());
        }
        let rate = cell.pacing.rate_per_s()?;
        let fill_s = load.backlog_bytes as f64 / (rate as f64 * cell.record_bytes as f64);
        let needed_s = fill_s + load.backlog_pace.map_or(0.0, |pace| fill_s / (pace - 1.0));
        (needed_s >= load.duration.as_secs_f64()).then(|| {
            format!(
                "must be built and drained within load.duration, which is {}: at {rate}/s that \
                 takes more than {needed_s:.1} s",
                show_duration(load.duration)
            )
        })
    };
    let Some(problem) = workload.cells().iter().find_map(problem) else { return Ok(()) };
    Err(reader.clash("backlog_bytes", show_size(load.backlog_bytes), "duration", problem))
}
