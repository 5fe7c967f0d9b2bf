//! Computes the floor: a lower bound on the latency of an acknowledged write on this host and
//! directory.
//!
//! The floor is a sum of parts, each measured at the same rate as the run that it is compared with.
//! The formulas apply to medians (spec/io.md section 5), and use these parts:
//!
//! - R is a loopback round trip to another process.
//! - R(n) is a round trip to n processes at once, which ends when the last has responded.
//! - W is a write into the page cache.
//! - D(q) is a durable write while q writers write at the same time.
//!
//! | | page-cache, page-cache-flush | direct, and the syncing modes |
//! |---|---|---|
//! | acks=1 | R + W | R + D(brokers) |
//! | acks=all | R + R(followers) + 2W | R + max(D(brokers), R(followers) + D(brokers)) |
//!
//! The high watermark waits for every member of the ISR, so the leader's round trip goes to all
//! followers at once. All brokers write each append to their shared device at about the same time,
//! whatever the producer's `acks`, so `acks=1` also has D(brokers). With `acks=all`, the leader's
//! durable write overlaps the followers', because followers are served from memory at append time.
//!
//! D is measured with blocking calls on a file that is prepared like the cell's segments, which is
//! never slower than an asynchronous commit route (spec/io.md section 2). A tight loop would give a
//! smaller D than a paced run can reach, because a busy CPU and device do not have to wake up.

mod parts;
mod peer;
#[cfg(test)]
mod tests;

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use crate::kafka::types::{Acks, DurabilityMode, Preparation};

use super::samples::Samples;
use super::scratch::{Scratch, ScratchError};
use crate::harness::machine::text;

/// The parameters for measuring the round trips and writes whose sum is the floor, a lower bound on
/// an acknowledgement's latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FloorSettings {
    /// The operations per second with which each round trip or write is measured. This is normally
    /// the run's rate, and must be at least 1.
    pub rate_per_second: u32,
    /// The payload of one operation in bytes, which is the run's record or batch size.
    pub record_bytes: usize,
    /// The number of brokers that share the directory's device, and so the number of simultaneous
    /// writers.
    pub broker_count: usize,
    /// How long each kind of round trip or write is measured. About one second gives a stable
    /// median at 500 operations per second.
    pub part_duration: Duration,
}

/// The measured parts from which the floors (lower bounds on latency) are computed.
#[derive(Clone, Debug, PartialEq)]
pub struct Floors {
    /// The parameters with which the parts were measured.
    pub settings: FloorSettings,
    /// The times of a loopback TCP round trip between two processes, with one record as the request
    /// and a small response (R in the formulas).
    pub round_trip: Samples,
    /// The times of a round trip to all followers at once, until the last response (R(followers) in
    /// the formulas). There are no samples if there are no followers.
    pub followers_round_trip: Samples,
    /// The times of a pwrite(2) that appends one record to a file in the page cache (W in the
    /// formulas).
    pub page_cache_write: Samples,
    /// The durable write times (D in the formulas), with one entry for each requested mode that
    /// waits for the device.
    pub durable: Vec<DurableFloor>,
    /// The delays with which a sleeping thread wakes up on this host. They are not added to any
    /// latency bound, but show how much of a latency measured from the intended send time is due to
    /// the load generator's timer.
    pub timer_overshoot: Samples,
}

/// The durable write times (D) of one mode.
#[derive(Clone, Debug, PartialEq)]
pub struct DurableFloor {
    /// The durability mode.
    pub mode: DurabilityMode,
    /// The size of one write in bytes, which is the record's size rounded up to whole blocks.
    pub write_bytes: usize,
    /// The times of a durable write by a single writer (D(1) in the formulas).
    pub alone: Samples,
    /// The times of simultaneous durable writes, one for each broker (D(brokers) in the formulas).
    pub together: Samples,
}

/// The median times, in nanoseconds, from which one floor (a lower bound on an acknowledgement's
/// latency) is computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FloorParts {
    /// The loopback round trip to one peer (R in the formulas).
    pub round_trip_ns: u64,
    /// The round trip to all followers at once (R(followers) in the formulas).
    pub followers_round_trip_ns: u64,
    /// The time of a write to the page cache (W in the formulas).
    pub page_cache_write_ns: u64,
    /// The time of a durable write while all brokers write at once (D(brokers) in the formulas).
    /// The page-cache modes ignore it.
    pub durable_together_ns: u64,
}

/// A floor could not be measured.
#[derive(Debug, thiserror::Error)]
pub enum FloorError {
    /// The scratch folder could not be created.
    #[error(transparent)]
    Scratch(#[from] ScratchError),
    /// The measurement was interrupted.
    #[error("stopped while measuring the floor")]
    Stopped,
    /// The rate is zero.
    #[error("floor rate = 0: must be at least 1 per second")]
    RateZero,
    /// Reading, writing or the loopback connection failed.
    #[error("measuring the floor part `{part}` in {} failed", directory.display())]
    Io {
        /// The name of the part that was being measured.
        part: String,
        /// The directory under test.
        directory: std::path::PathBuf,
        /// The underlying I/O error.
        #[source]
        source: io::Error,
    },
}

impl Floors {
    /// Measures the round trips, the page-cache write, the timer's delay, and the durable write of
    /// each of `modes`, on files that are prepared as `preparation` returns for each mode.
    ///
    /// The files are in a folder inside `directory`, which is removed afterwards. This takes about
    /// four part durations, plus two for each mode that waits for the device, and ends early if
    /// `stop` is set. Direct modes must have been checked with
    /// [`crate::harness::machine::direct_io()`].
    pub fn measure(
        directory: &Path,
        settings: FloorSettings,
        modes: &[DurabilityMode],
        preparation: impl Fn(DurabilityMode) -> Preparation,
        stop: &AtomicBool,
    ) -> Result<Floors, FloorError> {
        if settings.rate_per_second == 0 {
            return Err(FloorError::RateZero);
        }
        let scratch = Scratch::create(directory)?;
        let failed = |part: &str| {
            let part = part.to_owned();
            move |source| FloorError::Io { part, directory: directory.to_owned(), source }
        };
        let go_on = || match stop.load(Ordering::Relaxed) {
            true => Err(FloorError::Stopped),
            false => Ok(()),
        };
        go_on()?;
        let round_trip = parts::round_trip(&settings, 1).map_err(failed("round trip"))?;
        let followers = settings.broker_count.saturating_sub(1);
        go_on()?;
        let followers_round_trip =
            parts::round_trip(&settings, followers).map_err(failed("round trip to followers"))?;
        go_on()?;
        let page_cache_write = parts::page_cache_write(
            &settings,
            scratch.path(),
            preparation(DurabilityMode::PageCache),
        )
        .map_err(failed("page-cache"))?;
        let mut durable = Vec::new();
        for mode in modes.iter().copied().filter(|mode| has_durable_part(*mode)) {
            go_on()?;
            let floor = parts::durable(&settings, scratch.path(), mode, preparation(mode));
            durable.push(floor.map_err(failed(mode.name()))?);
        }
        let timer_overshoot = parts::timer_overshoot(&settings);
        Ok(Floors {
            settings,
            round_trip,
            followers_round_trip,
            page_cache_write,
            durable,
            timer_overshoot,
        })
    }

    /// Combines the samples of two measurements, such as one before and one after a run. A mode
    /// that only one of them has is kept.
    pub fn merged(self, other: Floors) -> Floors {
        let mut durable = self.durable;
        for theirs in other.durable {
            match durable.iter_mut().find(|ours| ours.mode == theirs.mode) {
                Some(ours) => {
                    ours.alone = std::mem::take(&mut ours.alone).merged(theirs.alone);
                    ours.together = std::mem::take(&mut ours.together).merged(theirs.together);
                }
                None => durable.push(theirs),
            }
        }
        Floors {
            settings: self.settings,
            round_trip: self.round_trip.merged(other.round_trip),
            followers_round_trip: self.followers_round_trip.merged(other.followers_round_trip),
            page_cache_write: self.page_cache_write.merged(other.page_cache_write),
            durable,
            timer_overshoot: self.timer_overshoot.merged(other.timer_overshoot),
        }
    }

    /// Returns the median loopback round trip (R), in nanoseconds.
    pub fn round_trip_ns(&self) -> Option<u64> {
        self.round_trip.median_ns()
    }

    /// Returns the median round trip to all followers in nanoseconds, or zero without followers.
    /// The result is never below the round trip to one peer, since a lower value could only be
    /// noise.
    pub fn followers_round_trip_ns(&self) -> Option<u64> {
        match self.settings.broker_count {
            0 | 1 => Some(0),
            _ => Some(self.followers_round_trip.median_ns()?.max(self.round_trip_ns()?)),
        }
    }

    /// Returns the median page-cache write (W), in nanoseconds.
    pub fn page_cache_write_ns(&self) -> Option<u64> {
        self.page_cache_write.median_ns()
    }

    /// Returns the median durable write in nanoseconds, of a single writer or, with `together`, of
    /// all brokers at once. Returns `None` if `mode` was not measured.
    pub fn durable_ns(&self, mode: DurabilityMode, together: bool) -> Option<u64> {
        let floor = self.durable.iter().find(|floor| floor.mode == mode)?;
        if together { floor.together.median_ns() } else { floor.alone.median_ns() }
    }

    /// Returns the floor of an acknowledged write in nanoseconds, computed from the parts' medians.
    /// Returns `None` for `acks=0`, which is never acknowledged, and if `mode` was not measured.
    pub fn bound_ns(&self, mode: DurabilityMode, acks: Acks) -> Option<u64> {
        let parts = FloorParts {
            round_trip_ns: self.round_trip_ns()?,
            followers_round_trip_ns: self.followers_round_trip_ns()?,
            page_cache_write_ns: self.page_cache_write_ns()?,
            durable_together_ns: match has_durable_part(mode) {
                true => self.durable_ns(mode, true)?,
                false => 0,
            },
        };
        ack_floor_ns(&parts, mode, acks)
    }

    /// Returns all parts, and the floor of each measured mode, as a JSON object.
    pub fn to_json(&self) -> Value {
        let durable = self.durable.iter().map(DurableFloor::to_json).collect::<Vec<_>>();
        json!({
            "rate_per_second": self.settings.rate_per_second,
            "record_bytes": self.settings.record_bytes,
            "broker_count": self.settings.broker_count,
            "part_duration_ms": u64::try_from(self.settings.part_duration.as_millis()).ok(),
            "round_trip": self.round_trip.to_json(),
            "followers_round_trip": self.followers_round_trip.to_json(),
            "page_cache_write": self.page_cache_write.to_json(),
            "durable": durable,
            "timer_overshoot": self.timer_overshoot.to_json(),
            "bounds": self.bounds_json(),
        })
    }

    fn bounds_json(&self) -> Vec<Value> {
        let modes = std::iter::once(DurabilityMode::PageCache)
            .chain(self.durable.iter().map(|floor| floor.mode));
        let bound = |mode: DurabilityMode, acks: Acks| {
            json!({
                "durability": mode.name(),
                "acks": acks.to_string(),
                "formula": formula(mode, acks),
                "bound_ns": text::json(self.bound_ns(mode, acks)),
            })
        };
        modes.flat_map(|mode| [bound(mode, Acks::Leader), bound(mode, Acks::All)]).collect()
    }
}

impl DurableFloor {
    fn to_json(&self) -> Value {
        json!({
            "durability": self.mode.name(),
            "write_bytes": self.write_bytes,
            "alone": self.alone.to_json(),
            "together": self.together.to_json(),
        })
    }
}

/// Whether an acknowledgement in this mode waits for the device.
fn has_durable_part(mode: DurabilityMode) -> bool {
    !matches!(mode, DurabilityMode::PageCache | DurabilityMode::PageCacheFlush(_))
}

/// Returns the lower bound of an acknowledgement's latency in nanoseconds, or `None` for `acks=0`.
///
/// The formulas are those of spec/io.md section 5, and are listed in this module's documentation.
pub fn ack_floor_ns(parts: &FloorParts, mode: DurabilityMode, acks: Acks) -> Option<u64> {
    let (round_trip, write) = (parts.round_trip_ns, parts.page_cache_write_ns);
    let followers = parts.followers_round_trip_ns;
    let together = parts.durable_together_ns;
    match (acks, has_durable_part(mode)) {
        (Acks::None, _) => None,
        (Acks::Leader, false) => Some(round_trip + write),
        (Acks::Leader, true) => Some(round_trip + together),
        (Acks::All, false) => Some(round_trip + followers + 2 * write),
        (Acks::All, true) => Some(round_trip + together.max(followers + together)),
    }
}

/// Returns the formula of [`ack_floor_ns`] as text for a report's legend, or `none` for `acks=0`.
pub fn formula(mode: DurabilityMode, acks: Acks) -> &'static str {
    match (acks, has_durable_part(mode)) {
        (Acks::None, _) => "none",
        (Acks::Leader, false) => "R + W",
        (Acks::Leader, true) => "R + D(brokers)",
        (Acks::All, false) => "R + R(followers) + 2W",
        (Acks::All, true) => "R + max(D(brokers), R(followers) + D(brokers))",
    }
}
