//! Runs one load from several machines. Each process runs a *share* of it (`--share I/N`), and the
//! processes have no connection to each other.
//!
//! The shares have only their flags in common, so everything that they must agree on is derived
//! from those. [`timetable`] says when a share does what. Afterwards, [`roll_call`] checks that the
//! stored shares belong to one run, and [`whole`] merges them into one survey for the judge. On an
//! existing topic, [`topic_clock`] compares their start times and [`ledger`] their records, and
//! [`cross_check`] keeps their load from evicting an application's records.

pub(crate) mod cross_check;
pub(crate) mod ledger;
mod roll_call;
pub(crate) mod timetable;
pub(crate) mod topic_clock;
pub(crate) mod whole;

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::analysis::results::time;
use crate::config::workload::PRODUCERS_MAX;
use crate::kafka::types::striping::Stripe;
use crate::studies::shared::need::Need;

/// The most shares of one load. The value is a convention.
pub(crate) const SHARES_MAX: u32 = 1_000;

/// One of the processes that run a load together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(rename = "LoadShare"))]
pub(crate) struct Share {
    /// The number of this share, counted from 0.
    pub(crate) index: u32,
    /// The total number of shares.
    pub(crate) count: u32,
    /// The time at which all shares begin their warm-up, in milliseconds since the Unix epoch.
    pub(crate) start_at_ms: u64,
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "share {} of {}", self.index, self.count)
    }
}

impl Share {
    pub(crate) fn stripe(self) -> Stripe {
        Stripe { index: self.index as usize, count: self.count.max(1) as usize }
    }

    pub(crate) fn start(self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.start_at_ms)
    }

    pub(crate) fn start_in_words(self) -> String {
        time::rfc3339(self.start())
    }

    /// Returns the time until the start, or `None` once the start has passed.
    pub(crate) fn time_left(self) -> Option<Duration> {
        self.start().duration_since(SystemTime::now()).ok()
    }

    /// Returns the name of this share's result folder. The names differ between shares, so all can
    /// store their results in one directory.
    pub(crate) fn folder_name(self) -> String {
        format!("{}{}-of-{}", self.folder_prefix(), self.index, self.count)
    }

    pub(crate) fn folder_prefix(self) -> String {
        format!("{}-share-", time::folder_name(self.start()))
    }

    /// Returns a random run id that begins with the start time, by which the shares recognise each
    /// other's topics.
    pub(crate) fn new_run_id(self) -> Uuid {
        let random = Uuid::new_v4();
        let (_, second, third, rest) = random.as_fields();
        Uuid::from_fields(self.start_at_ms as u32, second, third, rest)
    }

    pub(crate) fn runs_with(self, run_id: Uuid) -> bool {
        run_id.as_fields().0 == self.start_at_ms as u32
    }

    /// Refuses a load that would leave any of the shares without work.
    pub(crate) fn check(self, whole: &Need) -> Result<(), String> {
        let count = self.count;
        if let Some(producers) =
            whole.setup.producers.named_count().filter(|producers| *producers < count)
        {
            return Err(format!(
                "--producers {producers}: must be at least {count}, since the {count} shares divide them"
            ));
        }
        let records_per_s = whole.records_per_s();
        if records_per_s < u64::from(count) {
            return Err(format!(
                "--need: that is {records_per_s} records/s: must be at least {count}/s for {count} shares"
            ));
        }
        Ok(())
    }

    /// Refuses `settings` with fewer record keys than shares. When each share has its own topic,
    /// one key would then be spread over several partitions.
    pub(crate) fn check_keys(self, settings: &BTreeMap<String, String>) -> Result<(), String> {
        let count = self.count;
        match settings.get("key_count").and_then(|text| text.parse::<u32>().ok()) {
            Some(keys) if keys < count => Err(format!(
                "--set key_count={keys}: must be at least {count}, since each share has a topic of its own"
            )),
            _ => Ok(()),
        }
    }

    /// Returns this share's part of the records and of `--producers`. The first shares take the
    /// remainders.
    pub(crate) fn part_of(self, whole: &Need) -> Need {
        let stripe = self.stripe();
        let records_per_s = stripe.part_of(whole.records_per_s() as usize);
        let mut part = whole.clone();
        part.bytes_per_s = records_per_s as f64 * f64::from(whole.record_bytes);
        if let Some(count) = whole.setup.producers.named_count() {
            part.setup.producers.count = Some(stripe.part_of(count as usize).max(1) as u32);
        }
        part
    }

    /// Returns a part of the `whole` load that writes at least as much as that of any one process
    /// (`--share`), however many producers that process chooses.
    pub(crate) fn heaviest_part_of(self, whole: &Need) -> Need {
        let mut part = Share { index: 0, ..self }.part_of(whole);
        if whole.setup.producers.named_count().is_none() {
            part.setup.producers.count = Some(PRODUCERS_MAX);
            part.setup.producers.is_one_per_thread = false;
        }
        part
    }
}
