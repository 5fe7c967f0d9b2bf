//! Why the needed load fell short, and what to change against that.

use super::need::{Need, RECORDS_PER_S_MIN};
use super::settings;
use super::slices::Slice;
use super::stored::{Record, Survey};
use super::summary::number;
use crate::measure::stage::Stage;
use crate::results::schema::Cell;
use crate::results::stalls::Cause;
use crate::types::DurabilityMode;

/// Derived: an `acks=all` record crosses to the leader and back, waits for the followers' fetches
/// in flight, and is fetched and acknowledged.
const ROUND_TRIPS_PER_WRITE: f64 = 3.0;
/// Advice leaves this factor as a margin. Derived: verdicts are calibrated at this distance.
const MARGIN: f64 = 2.0;
/// The highest limit that `--p99` takes.
const LIMIT_MS_MAX: f64 = 4_000.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bottleneck {
    /// The replicas need all that their drive writes, or more.
    Bandwidth,
    /// The brokers throttled the producers.
    Quota,
    /// The load fell behind while its requests were mostly on their way to the brokers.
    Network,
    /// An existing cluster fell behind in a run in which partitions changed their leader.
    Failover,
    /// The cluster fell behind although the drive has bandwidth left.
    Backlog(Option<Wait>),
    /// Most late records were in stalls of this cause.
    Stalls(Cause),
    /// Most late records were in no stall.
    UsualLatency(Option<Wait>),
}

/// What records mostly waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    Disk,
    Distance,
    /// Transfers between hosts took longer than their round trip explains.
    Transfer,
    Cpu,
    EventLoop,
    Linger,
    LateSends,
    /// The producers had as many requests in flight as they may.
    Window,
}

impl Wait {
    /// Names the wait of the records around the p99 of `slice`.
    pub(super) fn of(survey: &Survey, slice: &Slice) -> Option<Wait> {
        let name = slice.slowest_stage.as_deref()?;
        let stage = Stage::ALL.into_iter().find(|stage| stage.name() == name)?;
        let latency = &slice.latency;
        let p99_ns = latency.percentiles_ns.get("p99").copied().or(latency.max_ns)?;
        let is_distant =
            ROUND_TRIPS_PER_WRITE * round_trip_ns(survey) as f64 >= p99_ns as f64 / 2.0;
        let is_synced = slice.durability != DurabilityMode::PageCache.name();
        Some(match stage {
            Stage::LeaderSync | Stage::FollowerSync => Wait::Disk,
            Stage::Linger => Wait::Linger,
            Stage::EventLoopStall => Wait::EventLoop,
            Stage::Validate | Stage::Append | Stage::FollowerAppend => Wait::Cpu,
            _ if is_distant => Wait::Distance,
            Stage::ScheduleLag => Wait::LateSends,
            // These wait for an earlier sync, or for that of another replica or partition.
            Stage::FetchWait | Stage::HighWatermarkWait | Stage::Response if is_synced => {
                Wait::Disk
            }
            _ if survey.is_on_hosts() => Wait::Transfer,
            _ => Wait::Cpu,
        })
    }

    /// What a client alone can tell of the waits in `cell`.
    pub(super) fn seen_by_client(need: &Need, cell: &Cell) -> Option<Wait> {
        let sent_ns = cell.latency.acknowledged_service.percentiles_ns.get("p99");
        if cell.differs_in("mode") {
            return Some(Wait::Window);
        }
        // From their send on the records were within the limit, so the time before it made them late.
        (need.allows(*sent_ns? as f64 / 1e6)
            && !need.allows(*sent_ns? as f64 / 1e6 + 1e3 * need.linger().as_secs_f64()))
        .then_some(Wait::Linger)
    }

    pub(super) fn words(self) -> &'static str {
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

    fn remedy(self) -> Option<&'static str> {
        match self {
            Wait::Disk => Some("a drive with faster syncs"),
            Wait::Distance => Some("less distance between the nodes"),
            Wait::Transfer => Some("a faster network"),
            Wait::Cpu => Some("more CPUs"),
            Wait::Linger => Some("a shorter linger"),
            Wait::Window => Some("a larger --batch-size"),
            Wait::EventLoop | Wait::LateSends => None,
        }
    }
}

/// The longest round trip that was emulated, or measured between hosts.
fn round_trip_ns(survey: &Survey) -> u64 {
    let emulated = settings::duration(&survey.record.settings, "zone_rtt").unwrap_or_default();
    let cells = survey.results.iter().flat_map(|result| &result.cells);
    let links = crate::results::clocks::merged(cells.flat_map(|cell| &cell.links));
    links.iter().map(|link| link.round_trip_ns).fold(emulated.as_nanos() as u64, u64::max)
}

impl Bottleneck {
    pub(super) fn words(self) -> String {
        let mostly = |wait: Option<Wait>| {
            wait.map(|wait| format!(": mostly {}", wait.words())).unwrap_or_default()
        };
        match self {
            Bottleneck::Bandwidth => "the drive's bandwidth".to_owned(),
            Bottleneck::Quota => "a produce quota".to_owned(),
            Bottleneck::Network => "the network between this machine and the brokers".to_owned(),
            Bottleneck::Failover => "a backlog while partitions changed their leader".to_owned(),
            Bottleneck::Backlog(wait) => format!("a growing backlog{}", mostly(wait)),
            Bottleneck::Stalls(cause) => format!("of most late records: {}", cause.label()),
            Bottleneck::UsualLatency(wait) => {
                format!("no stalls, but the usual latency{}", mostly(wait))
            }
        }
    }

    /// What to try after a run that carried `carried_bytes_per_s` with a p99 of `p99_ms`.
    pub(super) fn advice(
        self,
        record: &Record,
        carried_bytes_per_s: f64,
        p99_ms: Option<f64>,
    ) -> String {
        let limit = p99_ms.map(|ms| MARGIN * ms).filter(|ms| *ms <= LIMIT_MS_MAX);
        let lower_need = || lower_need(record, carried_bytes_per_s);
        let higher_limit = || limit.map_or_else(lower_need, |ms| format!("--p99 {}ms", number(ms)));
        let (wait, flag) = match self {
            Bottleneck::Bandwidth => return more_bandwidth(record, carried_bytes_per_s),
            Bottleneck::Quota => {
                return format!("a higher quota for this client, or {}", lower_need());
            }
            Bottleneck::Network => {
                return "a client closer to the brokers, or on a faster link".to_owned();
            }
            Bottleneck::Failover => {
                return "read the former leader's log, and repeat once the cluster is stable"
                    .to_owned();
            }
            Bottleneck::Backlog(wait) => (wait, lower_need()),
            Bottleneck::Stalls(Cause::Unknown) => (None, higher_limit()),
            Bottleneck::Stalls(cause) => return cause.advice().to_owned(),
            Bottleneck::UsualLatency(wait) => (wait, higher_limit()),
        };
        match wait.and_then(Wait::remedy) {
            Some(remedy) => format!("{remedy}, or {flag}"),
            None => flag,
        }
    }

    /// Whether the preset `fast` acts on it. It saves syncs, fetch cycles, allocation and bursts
    /// of write-back, but writes no less and cannot help a drive or machine that stops.
    pub(super) fn is_eased_by_fast(self) -> bool {
        match self {
            Bottleneck::Bandwidth
            | Bottleneck::Quota
            | Bottleneck::Network
            | Bottleneck::Failover => false,
            Bottleneck::Backlog(wait) | Bottleneck::UsualLatency(wait) => {
                wait != Some(Wait::Linger)
            }
            Bottleneck::Stalls(cause) => matches!(
                cause,
                Cause::RollFlush
                    | Cause::SegmentWait
                    | Cause::Discard
                    | Cause::WriteBack
                    | Cause::FileSystem
            ),
        }
    }
}

/// The advice for a drive that carries only `carried_bytes_per_s` for each replica.
pub(super) fn more_bandwidth(record: &Record, carried_bytes_per_s: f64) -> String {
    let remedy = if record.copies() > 1 { "a drive for each broker" } else { "a faster drive" };
    format!("{remedy}, or {}", lower_need(record, carried_bytes_per_s))
}

fn lower_need(record: &Record, carried_bytes_per_s: f64) -> String {
    let bytes_per_s = carried_bytes_per_s / MARGIN;
    let records_per_s = bytes_per_s / f64::from(record.record_bytes());
    if records_per_s < RECORDS_PER_S_MIN {
        "a look at the brokers' logs, since almost nothing was acknowledged".to_owned()
    } else if bytes_per_s < 1e5 {
        format!("--need {records_per_s:.0}/s")
    } else {
        format!("--need {}MB/s", number(bytes_per_s / 1e6))
    }
}
