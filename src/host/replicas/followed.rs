//! Who follows whom, and which of them have something to say to their leader.

use std::collections::BTreeMap;

use crate::host::slots::Slot;
use crate::types::BrokerId;

/// The replicas of a shard that follow, by leader.
#[derive(Default)]
pub(in crate::host) struct Followed {
    by_leader: BTreeMap<BrokerId, Followers>,
}

/// Those of one leader. A replica may be listed that has nothing to say any more.
#[derive(Default)]
pub(in crate::host) struct Followers {
    count: usize,
    /// Have a fetch that has not left.
    pub(in crate::host) fetching: Vec<Slot>,
    /// Have something to acknowledge beside their fetch in flight.
    pub(in crate::host) acknowledging: Vec<Slot>,
    /// Want the leader's offsets.
    pub(in crate::host) asking: Vec<Slot>,
}

impl Followed {
    pub(in crate::host) fn leaders(&self) -> impl Iterator<Item = BrokerId> {
        self.by_leader.keys().copied()
    }

    /// Whether anybody follows `leader`.
    pub(in crate::host) fn has_any(&self, leader: BrokerId) -> bool {
        self.by_leader.get(&leader).is_some_and(|followers| followers.count > 0)
    }

    /// The replicas that follow `leader`.
    pub(in crate::host) fn of(&mut self, leader: BrokerId) -> &mut Followers {
        self.by_leader.entry(leader).or_default()
    }

    /// A replica follows another leader, or none, from now on.
    pub(super) fn moved(&mut self, from: Option<BrokerId>, to: Option<BrokerId>) {
        if let Some(from) = from {
            self.of(from).count -= 1;
        }
        if let Some(to) = to {
            self.of(to).count += 1;
        }
    }
}
