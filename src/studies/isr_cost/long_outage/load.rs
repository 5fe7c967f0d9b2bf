//! Lists the lighter loads that may take the place of the default one, and records why one did.

use std::iter::successors;

use serde::{Deserialize, Serialize};

use super::findings::megabytes;
use super::plan::LongChoices;
use crate::studies::shared::need::RECORDS_PER_S_MIN;

/// The parts of the load that the user left to `isr-cost`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Adjustable {
    Nothing,
    Rate,
    RateAndPartitions,
}

/// Why the load was lower than the default.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct Lowered {
    /// The default load, in the unit of `rate_bytes_per_s`.
    pub(super) from_bytes_per_s: f64,
    /// What made the default load too high.
    pub(crate) cause: Cause,
}

/// What did not suffice for the default load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Cause {
    /// The followers' socket buffers, over the emulated distance.
    SocketBuffer,
    /// The free space or the limit on writes.
    Room,
    /// The speed of the cluster.
    Speed,
}

impl LongChoices {
    /// Yields the loads with ever lower rates, each about half the one before, that may replace this
    /// one for `cause`. The steps are fixed, so that two runs on one machine get the same load.
    pub(crate) fn lower_rates(self, cause: Cause) -> impl Iterator<Item = LongChoices> {
        let least = (RECORDS_PER_S_MIN * f64::from(self.record_bytes)).max(1e3);
        let halved = move |load: &LongChoices| {
            let half = load.bytes_per_s / 2.0;
            let bytes_per_s = (1e6 * megabytes(half)).round();
            (load.adjustable != Adjustable::Nothing && half >= least && bytes_per_s >= least)
                .then(|| LongChoices { bytes_per_s, ..load.lowered_for(cause) })
        };
        successors(halved(&self), halved)
    }

    /// Yields the loads that need less room than this one: first those with a lower rate, and then
    /// those with fewer partitions, each of which allocates its segments ahead.
    pub(crate) fn smaller(self) -> impl Iterator<Item = LongChoices> {
        let fewer = |load: &LongChoices| {
            (load.adjustable == Adjustable::RateAndPartitions && load.partitions.is_multiple_of(2))
                .then_some(LongChoices { partitions: load.partitions / 2, ..*load })
        };
        successors(Some(self), fewer).flat_map(|load| load.lower_rates(Cause::Room))
    }

    fn lowered_for(self, cause: Cause) -> LongChoices {
        let lowered = match self.lowered {
            // A load that lacked room has a series of its own in a history, and stays in it.
            Some(lowered) if lowered.cause == Cause::Room => lowered,
            Some(lowered) => Lowered { cause, ..lowered },
            None => Lowered { from_bytes_per_s: self.bytes_per_s, cause },
        };
        LongChoices { lowered: Some(lowered), ..self }
    }
}
