//! The committed ISR and the one change to it that may be pending.
//!
//! Transitions:
//! - `Committed` -> `PendingExpand`: a follower's fetch meets the join rule;
//! - `Committed` -> `PendingShrink`: the lag timer finds members out of sync;
//! - pending -> `Committed`: the controller committed it, rejected it with an error that guarantees
//!   nothing was applied, or metadata with a newer partition epoch replaced the state.
//!
//! Produce admission and proposals use the committed ISR; the high watermark is the minimum over
//! the maximal ISR. Source: spec/kip966.md 1.1, 1.5, 1.6.

use super::message::IsrProposal;
use crate::kafka::types::{BrokerId, IsrWait};

/// A leader's ISR and its pending change. In every variant, `isr` is the ISR that the controller
/// has committed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum IsrState {
    /// Nothing is pending.
    Committed { isr: Vec<BrokerId> },
    /// The leader has sent `proposal` to the controller, to add the replica `joining` to the ISR.
    PendingExpand {
        isr: Vec<BrokerId>,
        /// The replica being added, which is not yet in `isr`.
        joining: BrokerId,
        /// The proposal exactly as it was sent, to which responses are matched.
        proposal: IsrProposal,
    },
    /// `proposal` would remove the members of `isr` that it does not list.
    PendingShrink {
        isr: Vec<BrokerId>,
        /// The proposal exactly as it was sent, to which responses are matched.
        proposal: IsrProposal,
    },
}

impl IsrState {
    pub(super) fn committed(&self) -> &[BrokerId] {
        match self {
            IsrState::Committed { isr }
            | IsrState::PendingExpand { isr, .. }
            | IsrState::PendingShrink { isr, .. } => isr,
        }
    }

    pub(super) fn pending(&self) -> Option<&IsrProposal> {
        match self {
            IsrState::Committed { .. } => None,
            IsrState::PendingExpand { proposal, .. } | IsrState::PendingShrink { proposal, .. } => {
                Some(proposal)
            }
        }
    }

    /// Returns whether an ISR proposal is pending whose members are exactly `isr`.
    pub(super) fn proposes(&self, isr: &[BrokerId]) -> bool {
        self.pending().is_some_and(|proposal| {
            proposal.isr.len() == isr.len() && proposal.isr.iter().all(|(id, _)| isr.contains(id))
        })
    }

    /// Returns the ISR size that is compared with min ISR, both for the high watermark and for
    /// admitting produce requests.
    pub(super) fn counted(&self, wait: IsrWait) -> usize {
        match (self.pending(), wait) {
            (Some(proposal), IsrWait::None) => proposal.isr.len(),
            (None, IsrWait::None) | (_, IsrWait::Controller) => self.committed().len(),
        }
    }

    /// Returns whether `id` is in the maximal ISR: the union of the committed and the proposed ISR.
    /// With [`IsrWait::None`] it is the proposed ISR.
    pub(super) fn in_maximal(&self, id: BrokerId, wait: IsrWait) -> bool {
        match (self, wait) {
            (IsrState::PendingShrink { proposal, .. }, IsrWait::None) => {
                proposal.isr.iter().any(|&(member, _)| member == id)
            }
            (IsrState::PendingExpand { isr, joining, .. }, _) => {
                *joining == id || isr.contains(&id)
            }
            (IsrState::Committed { isr }, _)
            | (IsrState::PendingShrink { isr, .. }, IsrWait::Controller) => isr.contains(&id),
        }
    }

    /// Returns the size of the maximal ISR.
    pub(super) fn maximal_count(&self, wait: IsrWait) -> usize {
        match (self, wait) {
            (IsrState::PendingShrink { proposal, .. }, IsrWait::None) => proposal.isr.len(),
            (IsrState::PendingExpand { isr, .. }, _) => isr.len() + 1,
            (IsrState::Committed { isr }, _)
            | (IsrState::PendingShrink { isr, .. }, IsrWait::Controller) => isr.len(),
        }
    }

    /// Drops the pending proposal, which the controller did not apply.
    pub(super) fn revert(&mut self) {
        let isr = match self {
            IsrState::Committed { isr }
            | IsrState::PendingExpand { isr, .. }
            | IsrState::PendingShrink { isr, .. } => std::mem::take(isr),
        };
        *self = IsrState::Committed { isr };
    }

    pub(super) fn check_invariants(&self, leader: BrokerId) {
        assert!(self.committed().contains(&leader));
        assert!(self.pending().is_none_or(|p| p.isr.iter().any(|&(id, _)| id == leader)));
        match self {
            IsrState::Committed { .. } => {}
            IsrState::PendingExpand { isr, joining, proposal } => {
                assert!(!isr.contains(joining));
                assert!(proposal.isr.len() == isr.len() + 1);
            }
            IsrState::PendingShrink { isr, proposal } => {
                assert!(proposal.isr.len() < isr.len());
                assert!(proposal.isr.iter().all(|(id, _)| isr.contains(id)));
            }
        }
    }
}
