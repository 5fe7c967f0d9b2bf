//! Decides what a new leader republishes, that is, uploads to the object store again. Depending on
//! the topic's policy, this is the records that followers lack and that no readable bucket holds,
//! or a whole range of the log after a bucket is lost.

use std::ops::Range;

use super::index::{Epochs, Index};
use crate::kafka::types::{Offset, Republish};

/// What a new leader knows when it decides which records to upload again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outlook<'a> {
    /// The leader's log, up to its end at the election.
    pub log: Range<Offset>,
    /// Leader epochs of this log.
    pub epochs: Epochs<'a>,
    /// Tiered storage holds the records below this offset.
    pub tier_end: Offset,
    /// The lowest log end offset of any follower, after the followers have truncated what diverges
    /// from this leader's log. A follower that has not fetched counts as [`Offset::ZERO`].
    pub lowest_follower: Offset,
}

/// Returns the offset ranges that a new leader uploads to the object store again, ascending.
/// `is_lost` says whether a zone's bucket cannot be read.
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
    // Unless a bucket is lost, followers can still read the earlier objects.
    let has_loss = index.entries().any(|entry| is_lost(entry.zone.as_deref()));
    after_loss(republish, outlook).filter(|_| has_loss).into_iter().collect()
}

/// Returns the offsets to upload again after the loss of a bucket, whether or not a follower lacks
/// them. The policies `none` and `minimal` upload nothing for this reason.
pub(super) fn after_loss(republish: Republish, outlook: &Outlook<'_>) -> Option<Range<Offset>> {
    let Range { start, end } = outlook.log;
    let from = match republish {
        Republish::None | Republish::Minimal => end,
        Republish::Comprehensive => start,
        Republish::Optimized => start.max(outlook.tier_end),
    };
    (from < end).then_some(from..end)
}
