//! Runs the real [`crate::cluster::storage`] code under simulated brokers, on simulated disks.
//!
//! Beside each real log, the simulation keeps a [`super::disk::Disk`] with the batches that were
//! appended, which is what the cluster's invariants read. Whenever a process ends, a copy of its
//! disk is recovered and compared with those batches.
//!
//! | property | what must hold |
//! |---|---|
//! | `recovery_invents_nothing` | a recovered log is a contiguous part of a log that the broker once had |
//! | `durable_survives` | a recovered log has every durable batch after a kill, and in synced modes after a power loss |
//! | `reported_offsets_survive` | the same holds for the offsets that a replica reported in fetches and in DeleteRecords responses |
//! | `clean_stop_keeps_log` | after a clean shutdown, a log ends exactly where it did before |
//! | `recovery_is_repeatable` | the next process finds the same log as the recovery of the copy did |
//! | `storage_opens` | recovery does not fail, and a broker starts even on a full disk |
//! | `reads_find_batches` | a disk read finds the batches that were written |
//! | `passed_errors_are_forgotten` | a broker does not fail for lack of space once its disk has space again |

mod log;
mod machine;
mod options;
mod place;
mod survivors;

pub(super) use log::StoredLog;
pub(super) use machine::{End, Machine};
pub use options::Defect;
pub(super) use options::StorageRun;
pub(super) use place::{LoopFiles, StoredPlace};
