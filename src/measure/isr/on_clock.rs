//! Events of a broker on another host, told on this host's clock.

use super::{IsrEvent, IsrEventKind};

impl IsrEvent {
    /// Sets all instants back by `ahead_ns`: so much the clock was ahead that they were read on.
    pub fn set_back(&mut self, ahead_ns: i64) {
        let instants: [Option<&mut u64>; 5] = match &mut self.kind {
            IsrEventKind::Led { known_ns, first_append_ns, first_commit_ns } => {
                [Some(known_ns), first_append_ns.as_mut(), first_commit_ns.as_mut(), None, None]
            }
            IsrEventKind::Change {
                detected_ns,
                submitted_ns,
                sent_ns,
                settled_ns,
                high_watermark_moved_ns,
                change: _,
                members: _,
                isr_before: _,
                isr_after: _,
                min_isr: _,
                outcome: _,
            } => [
                Some(submitted_ns),
                detected_ns.as_mut(),
                sent_ns.as_mut(),
                settled_ns.as_mut(),
                high_watermark_moved_ns.as_mut(),
            ],
            IsrEventKind::Stall {
                since_ns,
                until_ns,
                reason: _,
                records: _,
                held_record_ns: _,
            } => [Some(since_ns), Some(until_ns), None, None, None],
            IsrEventKind::UnderMinIsr { since_ns, until_ns } => {
                [Some(since_ns), until_ns.as_mut(), None, None, None]
            }
        };
        for instant in instants.into_iter().flatten() {
            *instant = instant.saturating_add_signed(ahead_ns.saturating_neg());
        }
    }
}
