//! Caches whether other zones' buckets are readable. A leader refers followers to objects in such a
//! bucket only if it is.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::kafka::types::MonotonicTime;

/// How long a probe's result is cached.
const PROBE_TTL: Duration = Duration::from_secs(10);

/// The state of a bucket's probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Known {
    /// A probe is in flight.
    Asked,
    /// The bucket could be read.
    There,
    /// The bucket could not be read.
    Lost,
}

/// The latest probe of each zone's bucket.
#[derive(Debug, Default)]
pub struct Reach(BTreeMap<String, (MonotonicTime, Known)>);

impl Reach {
    /// Records the state of a zone's bucket.
    pub fn learn(&mut self, now: MonotonicTime, zone: &str, known: Known) {
        self.0.insert(zone.to_owned(), (now, known));
    }

    /// Returns the cached state; `None` if the bucket must be probed.
    pub fn of(&self, now: MonotonicTime, zone: &str) -> Option<Known> {
        let (_, known) = self.0.get(zone).filter(|(since, _)| since.plus(PROBE_TTL) > now)?;
        Some(*known)
    }
}
