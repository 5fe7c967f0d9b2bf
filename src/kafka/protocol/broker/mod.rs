//! The broker's side of the controller protocol, as sans-IO state machines: its lifecycle, its
//! AlterPartition queue, and clean shutdown detection. The caller owns connections and files.
//!
//! Source: spec/kip966.md 1.6, 2.1, 2.2.

mod backoff;
mod clean_shutdown;
mod damaged_logs;
mod earlier_run;
mod handovers;
mod isr_proposals;
mod lifecycle;
mod superseded_logs;
mod unwritable_logs;

#[cfg(test)]
mod tests;

#[cfg(test)]
pub use clean_shutdown::Problem;
pub use clean_shutdown::{
    Damage, FoundLog, LogDirectory, VouchedLog, clean_registration, damages, previous_broker_epoch,
};
pub(crate) use damaged_logs::DamagedLogs;
pub(crate) use earlier_run::{EarlierRun, is_damaged_epoch, lacks_earlier_run};
pub(crate) use handovers::{FollowerReport, Handovers, Unable};
pub use isr_proposals::{IsrProposals, IsrProposalsInput, IsrProposalsOutput, PartitionAnswer};
pub use lifecycle::{Lifecycle, LifecycleInput, LifecycleOutput, LifecycleState, may_take_roles};
pub(crate) use superseded_logs::SupersededLog;
pub(crate) use unwritable_logs::UnwritableLogs;
