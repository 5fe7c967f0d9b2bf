//! Checks that the records that a consumer has read equal the committed log byte for byte, and so
//! never change.
//!
//! Source: KIP-966 "Strict Min ISR"; spec/kip966.md 5.3 ("consumer-visible prefix never changes").

use super::View;

pub(super) fn check(view: &View<'_>) -> Result<(), String> {
    if !view.is_promised() {
        return Ok(());
    }
    match view.past.consumed {
        Some((end, digest)) if view.past.committed_digest(end) != Some(digest) => Err(format!(
            "the records that the consumer has read up to offset {end} differ from the committed \
             log (which ends at {})",
            view.past.committed_end()
        )),
        _ => Ok(()),
    }
}
