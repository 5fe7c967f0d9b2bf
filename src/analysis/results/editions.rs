//! Reads the *editions* in stored results of `ci-replication`. Releases up to b564ec2e measured its
//! cells a second time at 2,000 records/s, and stored each setting in which such a cell differs
//! from the result's workload as an observation, such as `load.duration`.

use super::schema::Cell;

impl Cell {
    /// Yields the `[load]` keys and values in which this cell differs from the result's workload.
    pub(crate) fn own_load(&self) -> impl Iterator<Item = (String, String)> {
        let own = self.observed.iter().filter(|seen| seen.factor.starts_with("load."));
        own.map(|seen| (seen.factor.clone(), seen.asked.clone()))
    }
}
