//! Computes the limit that the followers' socket buffers put on copying over a distance, and writes
//! the sentences on that limit and its remedy.

use std::time::Duration;

use super::incident::Incident;
use super::stored::LongOutage;
use super::summary::megabytes_per_s;
use crate::config::units::show_size;
use crate::config::workload::Fetching;
use crate::studies::shared::questions::counted;
use crate::studies::shared::summary::number;

/// The most fetchers that `--fetchers` takes. Each is a thread in every broker.
pub(crate) const FETCHERS_MAX: u32 = 64;
/// The largest socket buffer that `--socket-buffer` takes, in bytes.
pub(crate) const BUFFER_BYTES_MAX: u32 = 1 << 30;
/// The multiple of the load that followers should be able to copy. They then catch up in the time
/// for which they were away.
pub(crate) const HEADROOM: f64 = 2.0;
/// The fraction of the buffers' limit from which they, and not the machine, count as the bottleneck.
/// A measured copying rate includes the time for rejoining the ISR, and so stays below the limit.
const BOTTLENECK_FRACTION: f64 = 0.6;

/// The connections over which the followers copy in one incident.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Connections {
    pub(super) fetching: Fetching,
    pub(super) round_trip: Duration,
    pub(super) incident: Incident,
    pub(super) replicas: u32,
    pub(super) partitions: u32,
}

impl Connections {
    /// Returns the highest load that the buffers let the followers of a healthy cluster keep up
    /// with, or `None` if they set no limit.
    pub(super) fn healthy_limit(self) -> Option<f64> {
        self.limit(self.replicas)
    }

    /// Returns the highest rate at which the buffers let a follower catch up, or `None` if they set
    /// no limit. The other brokers have taken over the partitions that it led.
    pub(crate) fn catch_up_limit(self) -> Option<f64> {
        self.limit(self.replicas.saturating_sub(1))
    }

    fn limit(self, brokers: u32) -> Option<f64> {
        let leaders = if self.incident == Incident::Freeze { 1 } else { brokers.max(1) };
        let connections = (leaders * self.fetching.fetchers).min(self.partitions);
        Some(f64::from(connections) * self.fetching.connection_bytes_per_s(self.round_trip)?)
    }

    /// Returns a clause that names the limit and its cause, if there is one.
    pub(crate) fn cause(self) -> Option<String> {
        Some(format!(
            "over a round trip of {} ms, {} with a socket buffer of {} can copy at most {} from one leader",
            number(1e3 * self.round_trip.as_secs_f64()),
            counted(self.fetching.fetchers as usize, "fetcher"),
            show_size(self.fetching.socket_buffer_bytes?.into()),
            megabytes_per_s(self.limit(1)?),
        ))
    }

    /// Names a larger buffer and a larger number of fetchers, either of which would let the
    /// followers copy `bytes_per_s`, and at least twice as much as now.
    fn remedy(self, bytes_per_s: f64) -> Option<String> {
        let wanted = bytes_per_s.max(2.0 * self.catch_up_limit()?);
        let suffices = |fetching: &Fetching| {
            let limit = Connections { fetching: *fetching, ..self }.catch_up_limit();
            limit.is_none_or(|limit| limit >= wanted)
        };
        let sizes = (0..=BUFFER_BYTES_MAX.ilog2()).map(|power| Some(1 << power));
        let mut buffers =
            sizes.map(|socket_buffer_bytes| Fetching { socket_buffer_bytes, ..self.fetching });
        let size = buffers.find(suffices).and_then(|fetching| fetching.socket_buffer_bytes);
        let size = size.map_or("-1".to_owned(), |bytes| show_size(bytes.into()));
        let mut counts = (1..=FETCHERS_MAX).map(|fetchers| Fetching { fetchers, ..self.fetching });
        let fetchers = counts.find(suffices).map(|Fetching { fetchers, .. }| {
            format!(" or --fetchers {fetchers} (num.replica.fetchers)")
        });
        Some(format!(
            "try --socket-buffer {size} (replica.socket.receive.buffer.bytes and \
             socket.send.buffer.bytes){}",
            fetchers.unwrap_or_default()
        ))
    }
}

impl LongOutage {
    fn connections(&self, replicas: u32) -> Option<Connections> {
        Some(Connections {
            fetching: self.fetching?,
            round_trip: Duration::try_from_secs_f64(self.round_trip_ms? / 1e3).ok()?,
            incident: self.incident,
            replicas,
            partitions: self.partitions,
        })
    }

    /// Names the buffers' limit and its remedy, if that limit was the bottleneck of the followers
    /// among `replicas`, or would be the next. The remedy suffices for the load before any lowering.
    pub(super) fn on_buffers(&self, replicas: u32) -> Option<String> {
        let connections = self.connections(replicas)?;
        let reached = self.copy_bytes_per_s.unwrap_or(self.rate_bytes_per_s);
        let limit = connections.catch_up_limit()?;
        let opening = if reached >= BOTTLENECK_FRACTION * limit {
            "The limit is the TCP window"
        } else if self.overloaded || self.rate_bytes_per_s >= limit {
            "The TCP window would not suffice either"
        } else {
            return None;
        };
        let load = self.lowered.map_or(self.rate_bytes_per_s, |lowered| lowered.from_bytes_per_s);
        Some(format!(
            "{opening}: {}; {}.",
            connections.cause()?,
            connections.remedy(HEADROOM * load)?
        ))
    }
}
