//! Names the wait in which the records near the p99 spent the most time.

use std::time::Duration;

use crate::analysis::results::schema::Cell;
use crate::analysis::results::stalls::Cause;
use crate::kafka::types::DurabilityMode;
use crate::runtime::measure::stage::Stage;
use crate::studies::shared::need::Need;
use crate::studies::shared::settings;
use crate::studies::shared::slices::Slice;
use crate::studies::shared::stored::{Record, Survey};

/// The most round trips that an `acks=all` write needs: one to the leader, one for the followers'
/// fetches already in flight, and one to be fetched and acknowledged.
const ROUND_TRIPS_PER_WRITE: f64 = 3.0;
/// The most round trips until a record is consumed: it travels to its leader, waits for the
/// consumer's next fetch, and travels back.
pub(super) const ROUND_TRIPS_PER_READ: f64 = 2.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wait {
    Disk,
    Distance,
    /// Transfers between hosts took longer than their round trip explains.
    Transfer,
    Cpu,
    EventLoop,
    Linger,
    LateSends,
    /// The producers had the maximum number of requests in flight.
    Window,
}

impl Wait {
    /// Names the wait of the records around the p99 of `slice`, which is a repeat of `cell`.
    pub(crate) fn of(survey: &Survey, cell: &Cell, slice: &Slice) -> Option<Wait> {
        let mut name = slice.slowest_stage.as_deref()?;
        if name == Stage::ScheduleLag.name() && windows_were_full(cell) {
            // The sends waited for earlier responses, so name what those responses waited for.
            let Some(of_responses) = slowest_after_sending(cell) else { return Some(Wait::Window) };
            name = of_responses;
        }
        let stage = Stage::ALL.into_iter().find(|stage| stage.name() == name)?;
        let latency = &slice.latency;
        let p99_ns = latency.percentiles_ns.get("p99").copied().or(latency.max_ns)?;
        let is_distant =
            ROUND_TRIPS_PER_WRITE * round_trip_ns(survey) as f64 >= p99_ns as f64 / 2.0;
        let is_synced = slice.durability != DurabilityMode::PageCache.name();
        let wait = match stage {
            Stage::LeaderSync | Stage::FollowerSync => Wait::Disk,
            Stage::Linger => Wait::Linger,
            Stage::EventLoopStall => Wait::EventLoop,
            Stage::Validate | Stage::Append | Stage::FollowerAppend => Wait::Cpu,
            _ if is_distant => Wait::Distance,
            Stage::ScheduleLag => Wait::LateSends,
            // In a synced mode, these stages wait for an earlier sync, or for the sync of another
            // replica or partition.
            Stage::FetchWait | Stage::HighWatermarkWait | Stage::Response if is_synced => {
                Wait::Disk
            }
            _ if survey.is_on_hosts() => Wait::Transfer,
            _ => Wait::Cpu,
        };
        // A broker that is blocked in an append neither reads nor fetches, so it lengthens the same
        // stages as one that waits for a CPU. Only the samples of the brokers' threads taken during
        // stalls tell the two apart.
        let is_blocked = || {
            cell.cause_of_late(Duration::from_nanos(p99_ns / 2)).is_some_and(Cause::blocks_broker)
        };
        Some(match wait {
            Wait::Cpu | Wait::Transfer if is_blocked() => Wait::EventLoop,
            _ => wait,
        })
    }

    /// Names the wait in `cell` from what a client alone can observe.
    pub(super) fn seen_by_client(record: &Record, need: &Need, cell: &Cell) -> Option<Wait> {
        let sent_ns = cell.latency.acknowledged_service.percentiles_ns.get("p99");
        let round_trip_ms = record.cluster.as_ref().and_then(|cluster| cluster.round_trip_ms);
        let is_too_far = |ms: f64| {
            // Under a sparse load, the consumer's fetch is already waiting at the broker, which
            // saves a round trip.
            let is_dense = need.records_per_s() as f64 * ms / 1e3 >= f64::from(record.partitions());
            let reads_ms = if is_dense { ROUND_TRIPS_PER_READ * ms } else { ms };
            !need.allows(ms) || need.end_to_end_p99_ms.is_some_and(|limit| reads_ms > limit)
        };
        if round_trip_ms.is_some_and(is_too_far) {
            return Some(Wait::Distance);
        }
        if windows_were_full(cell) {
            return Some(Wait::Window);
        }
        // The records met the limit when timed from their send, but not with the linger added, so
        // the linger made them late.
        (need.allows(*sent_ns? as f64 / 1e6)
            && !need.allows(*sent_ns? as f64 / 1e6 + 1e3 * need.linger().as_secs_f64()))
        .then_some(Wait::Linger)
    }

    pub(crate) fn words(self) -> &'static str {
        match self {
            Wait::Disk => "disk latency",
            Wait::Distance => "network round trips",
            Wait::Transfer => "the network, or waits for a CPU",
            Wait::Cpu => "waits for a CPU",
            Wait::EventLoop => "a busy or blocked broker",
            Wait::Linger => "linger",
            Wait::LateSends => "late sends",
            Wait::Window => "full producer windows (slow responses)",
        }
    }
}

/// Returns the stage in which the records near the p99 spent the most time once they were sent.
fn slowest_after_sending(cell: &Cell) -> Option<&str> {
    let band = cell.stage_bands.iter().find(|band| band.percentile == "p99")?;
    let before = [Stage::ScheduleLag, Stage::Linger].map(Stage::name);
    let after = band.mean_ns.iter().filter(|(name, _)| !before.contains(&name.as_str()));
    after.max_by_key(|(_, ns)| **ns).map(|(name, _)| name.as_str())
}

/// Returns the longest round trip that was emulated, or measured between hosts.
pub(crate) fn round_trip_ns(survey: &Survey) -> u64 {
    let emulated = settings::duration(&survey.record.settings, "zone_rtt").unwrap_or_default();
    let cells = survey.results.iter().flat_map(|result| &result.cells);
    let links = crate::analysis::results::clocks::merged(cells.flat_map(|cell| &cell.links));
    links.iter().map(|link| link.round_trip_ns).fold(emulated.as_nanos() as u64, u64::max)
}

/// Returns whether a fixed-rate load had to wait for responses before it could send, because its
/// in-flight windows were full.
pub(super) fn windows_were_full(cell: &Cell) -> bool {
    cell.differs_in("mode")
}
