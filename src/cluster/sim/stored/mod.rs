//! Real storage under simulated brokers: [`crate::cluster::storage`] on a simulated drive.
//!
//! Beside each real log the simulation keeps a [`super::disk::Disk`] with the batches that it was
//! given, which is what the cluster's properties see. Whenever a process ends, a copy of its drive
//! is recovered and compared with these.
//!
//! | property | what must hold |
//! |---|---|
//! | `recovery_invents_nothing` | a recovered log is a part of one that the broker once had |
//! | `durable_survives` | it has every durable batch: after a kill, and in synced modes after a power loss |
//! | `reported_offsets_survive` | likewise the offsets in its fetches, and the low watermark that answers a DeleteRecords |
//! | `clean_stop_keeps_log` | after a clean stop it ends exactly where it did |
//! | `recovery_is_repeatable` | the next process finds the same log as the recovery of the copy |
//! | `storage_opens` | recovery does not fail, and a broker starts even on a full drive |
//! | `reads_find_batches` | a disk read finds the batches that were written |
//! | `passed_errors_are_forgotten` | a broker does not fail for lack of space that it has again |

mod log;
mod machine;
mod options;
mod place;
mod survivors;

pub(super) use log::StoredLog;
pub(super) use machine::{End, Machine};
pub(super) use options::{Defect, StorageRun};
pub(super) use place::{LoopFiles, StoredPlace};
