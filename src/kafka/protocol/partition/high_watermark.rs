//! Decides whether a leader's high watermark may advance, and if not, why. The min-ISR gate, the
//! maximal ISR and the wait for a joining replica are applied only here.
//!
//! The leader contributes its durable offset to the minimum, which is stricter than Kafka's log end
//! offset. Source: spec/kip966.md 1.4.
//!
//! Hot path: one pass over the followers, no allocation.

use crate::kafka::types::{BrokerId, HwmGate, Offset};

/// The leader's inputs to the decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Question {
    /// The min-ISR gate in force (`hwm.gate`): the rule for whether the high watermark may advance
    /// while the ISR is under min ISR.
    pub gate: HwmGate,
    /// The ISR size that is compared with `min_isr`: that of the committed or of the maximal ISR,
    /// depending on `gate`.
    pub isr_count: usize,
    /// Effective min ISR.
    pub min_isr: usize,
    /// The current high watermark.
    pub high_watermark: Offset,
    /// The leader's own durable offset.
    pub durable_offset: Offset,
}

/// One follower's inputs to the decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerEnd {
    /// The follower's broker id.
    pub id: BrokerId,
    /// The follower's log end offset as of its last fetch. `None` before its first fetch, and while
    /// that fetch's broker epoch is newer than the local metadata.
    pub log_end_offset: Option<Offset>,
    /// Whether the follower is in the maximal ISR: the committed ISR plus a replica whose addition
    /// is pending.
    pub in_maximal_isr: bool,
    /// Whether the follower is outside the maximal ISR but caught up and eligible. The high
    /// watermark waits for such a follower, so that it can join.
    pub about_to_join: bool,
}

/// The decision on whether the high watermark advances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum HighWatermark {
    /// The high watermark advances to this offset.
    Advance(Offset),
    /// The high watermark stays where it is, for this reason.
    Hold(Hold),
}

/// Why the high watermark stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Hold {
    /// The ISR is under min ISR.
    UnderMinIsr {
        /// The ISR size that was compared with `min_isr`.
        isr_count: usize,
        /// Effective min ISR.
        min_isr: usize,
    },
    /// This ISR member has not fetched since the leader took over, or only with a broker epoch that
    /// the local metadata does not have yet.
    UnknownEnd(BrokerId),
    /// This replica, or the leader itself if `None`, has nothing beyond the high watermark.
    WaitingFor(Option<BrokerId>),
}

/// Decides whether the high watermark may advance, and returns the new offset or the reason why it
/// may not.
pub fn decide(question: &Question, followers: impl Iterator<Item = FollowerEnd>) -> HighWatermark {
    let &Question { gate, isr_count, min_isr, .. } = question;
    if gate != HwmGate::Legacy && isr_count < min_isr {
        return HighWatermark::Hold(Hold::UnderMinIsr { isr_count, min_isr });
    }
    let mut lowest = (question.durable_offset, None);
    for follower in followers.filter(|f| f.in_maximal_isr || f.about_to_join) {
        let Some(end) = follower.log_end_offset else {
            return HighWatermark::Hold(Hold::UnknownEnd(follower.id));
        };
        if end < lowest.0 {
            lowest = (end, Some(follower.id));
        }
    }
    let (candidate, slowest) = lowest;
    if candidate > question.high_watermark {
        HighWatermark::Advance(candidate)
    } else {
        HighWatermark::Hold(Hold::WaitingFor(slowest))
    }
}
