//! What a new leader stores again: records that followers lack, and that no bucket has any more.

use std::ops::Range;

use super::index::{Epochs, Index};
use crate::types::{Offset, Republish};

/// What is known of a partition when its leader plans.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outlook<'a> {
    /// The leader's log, up to its end at the election.
    pub log: Range<Offset>,
    /// Leader epochs of this log.
    pub epochs: Epochs<'a>,
    /// The slow tier has what lies below.
    pub tier_end: Offset,
    /// The lowest log end of a follower, once the leader's log was found to go on from there: the
    /// handshake may cut a follower's log. That of a follower not heard of is [`Offset::ZERO`].
    pub lowest_follower: Offset,
}

/// The offsets to store again, ascending. `is_lost` says whether a zone's bucket cannot be read.
pub fn plan<T>(
    republish: Republish,
    outlook: &Outlook<'_>,
    index: &Index<T>,
    is_lost: impl Fn(Option<&str>) -> bool,
) -> Vec<Range<Offset>> {
    if republish == Republish::Minimal {
        let lacking = outlook.lowest_follower.max(outlook.log.start)..outlook.log.end;
        return index.missing(lacking, outlook.epochs, is_lost);
    }
    // Without a lost bucket followers find there what they found before.
    let has_loss = index.entries().any(|entry| is_lost(entry.zone.as_deref()));
    after_loss(republish, outlook).filter(|_| has_loss).into_iter().collect()
}

/// The offsets to republish after the loss of a bucket, whether or not a follower lacks them.
pub(super) fn after_loss(republish: Republish, outlook: &Outlook<'_>) -> Option<Range<Offset>> {
    let Range { start, end } = outlook.log;
    let from = match republish {
        Republish::None | Republish::Minimal => end,
        Republish::Comprehensive => start,
        Republish::Optimized => start.max(outlook.tier_end),
    };
    (from < end).then_some(from..end)
}
