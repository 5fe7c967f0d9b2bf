//! What happened in a run, for the report that the faults did happen.

use std::collections::BTreeMap;
use std::fmt;

use super::{Profile, Simulation};

/// Counts of one run, or of many, by what they count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats(BTreeMap<&'static str, u64>);

impl Stats {
    /// It happened so many times more.
    pub fn add(&mut self, what: &'static str, count: u64) {
        *self.0.entry(what).or_default() += count;
    }

    /// How often it happened.
    pub fn count(&self, what: &str) -> u64 {
        self.0.get(what).copied().unwrap_or(0)
    }

    /// The rare scenarios that so many consecutive `seeds` of `profile` must reach, and that these
    /// counts lack. Fewer than 300 seeds need not reach any.
    pub fn unreached(&self, profile: Profile, seeds: u64) -> Vec<&'static str> {
        Simulation::from(profile).unreached(seeds, self)
    }

    /// Both together.
    pub fn plus(mut self, other: Stats) -> Stats {
        other.0.into_iter().for_each(|(what, count)| self.add(what, count));
        self
    }
}

impl fmt::Display for Stats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = self.0.iter().map(|(what, count)| format!("{count} {what}"));
        f.write_str(&counts.collect::<Vec<_>>().join(", "))
    }
}
