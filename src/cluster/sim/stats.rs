//! Counts the events of a run, to show that its faults really occurred.

use std::collections::BTreeMap;
use std::fmt;

use super::{Profile, scenarios};

/// Named counters for one or more runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats(BTreeMap<&'static str, u64>);

impl Stats {
    /// Adds `count` to the counter `what`.
    pub fn add(&mut self, what: &'static str, count: u64) {
        *self.0.entry(what).or_default() += count;
    }

    /// Returns the value of the counter `what`.
    pub fn count(&self, what: &str) -> u64 {
        self.0.get(what).copied().unwrap_or(0)
    }

    /// Returns the rare scenarios of `profile` that did not occur in `seeds` consecutive seeds. The
    /// list is empty for fewer than 300 seeds, which are too few to expect every scenario.
    pub fn unreached(&self, profile: Profile, seeds: u64) -> Vec<&'static str> {
        if seeds < scenarios::SEEDS_NEEDED {
            return Vec::new();
        }
        scenarios::of(profile)
            .iter()
            .copied()
            .filter(|scenario| self.count(scenario) == 0)
            .collect()
    }

    /// Adds the counters of `other`.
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
