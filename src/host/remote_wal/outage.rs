//! An outage of the object store is told once, however many shards meet it.

use std::collections::BTreeSet;

use crate::host::message::ShardId;

/// Shards that do not send followers to the store.
#[derive(Default)]
pub(super) struct Outage(BTreeSet<ShardId>);

impl Outage {
    /// A shard does so again, or says why it does not any more. Gives what is news to people.
    pub(super) fn hear(&mut self, shard: ShardId, health: Result<(), String>) -> Option<String> {
        let was_well = self.0.is_empty();
        match health {
            Ok(()) => {
                self.0.remove(&shard);
                (!was_well && self.0.is_empty()).then(|| "object store: well again".to_owned())
            }
            Err(why) => {
                self.0.insert(shard);
                let remedy = "followers fetch from the leader until it is well again";
                was_well.then(|| format!("object store: {why}: {remedy}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_shard_s_trouble_and_the_last_one_s_recovery_are_told() {
        let mut outage = Outage::default();
        let down = || Err("it is down".to_owned());
        let first = outage.hear(ShardId(1), down()).expect("it is news");
        assert!(first.starts_with("object store: it is down: "), "{first}");
        assert_eq!(outage.hear(ShardId(0), down()), None);
        assert_eq!(outage.hear(ShardId(1), Ok(())), None);
        assert_eq!(outage.hear(ShardId(0), Ok(())).as_deref(), Some("object store: well again"));
        assert_eq!(outage.hear(ShardId(0), Ok(())), None);
        assert!(outage.hear(ShardId(0), down()).is_some());
    }
}
