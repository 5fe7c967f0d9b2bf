//! Logs an outage of the object store once, however many shards observe it.

use std::collections::BTreeSet;

use crate::cluster::shard::message::ShardId;

/// The shards that currently find the object store unhealthy.
#[derive(Default)]
pub(super) struct Outage(BTreeSet<ShardId>);

impl Outage {
    /// Updates a shard's health. Returns a log line when the first shard fails or the last
    /// recovers.
    pub(super) fn update(&mut self, shard: ShardId, health: Result<(), String>) -> Option<String> {
        let was_healthy = self.0.is_empty();
        match health {
            Ok(()) => {
                self.0.remove(&shard);
                (!was_healthy && self.0.is_empty())
                    .then(|| "object store: available again".to_owned())
            }
            Err(why) => {
                self.0.insert(shard);
                let remedy = "followers fetch from the leader until it is available again";
                was_healthy.then(|| format!("object store: {why}: {remedy}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_failure_and_the_last_recovery_are_logged() {
        let mut outage = Outage::default();
        let down = || Err("it is down".to_owned());
        let first = outage.update(ShardId(1), down()).expect("it is news");
        assert!(first.starts_with("object store: it is down: "), "{first}");
        assert_eq!(outage.update(ShardId(0), down()), None);
        assert_eq!(outage.update(ShardId(1), Ok(())), None);
        assert_eq!(
            outage.update(ShardId(0), Ok(())).as_deref(),
            Some("object store: available again")
        );
        assert_eq!(outage.update(ShardId(0), Ok(())), None);
        assert!(outage.update(ShardId(0), down()).is_some());
    }
}
