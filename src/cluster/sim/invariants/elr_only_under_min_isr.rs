//! Checks that the ELR (eligible leader replicas) is empty unless the ISR is below min ISR, because
//! at min ISR the high watermark advances without the ELR's members. At ELR feature level 0 it must
//! always be empty. The check is skipped in runs that imitate released Kafka, which departs from
//! this rule.
//!
//! Source: KIP-966; spec/kip966.md 2.5 (ELR invariants), 2.7.

use super::View;
use crate::kafka::protocol::metadata::ELR_FEATURE;

pub(super) fn check(view: &View<'_>) -> Result<(), String> {
    let Some(partition) = view.now.partition() else { return Ok(()) };
    let min_isr = view.now.config.min_isr.min(partition.replicas.len());
    let is_on = view.now.metadata.feature(ELR_FEATURE) > 0;
    let allowed =
        view.now.promises.elr_outlives_min_isr || (is_on && partition.isr.len() < min_isr);
    if partition.elr.is_empty() || allowed {
        return Ok(());
    }
    Err(format!(
        "ELR {:?} although ISR {:?} reaches min ISR {min_isr}, or the ELR is off",
        partition.elr, partition.isr
    ))
}
