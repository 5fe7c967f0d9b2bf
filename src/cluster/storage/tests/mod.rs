//! Tests of the log as a whole, on real files.

mod bench;
mod commits;
mod crashes;
mod cuts;
mod deletions;
mod disk;
mod faults;
mod first_segment;
mod full_disk;
mod journals;
mod limited_disk;
pub(super) mod power;
mod power_loss;
mod reads;
mod recoveries;
mod recycling;
mod rig;
mod rings;
mod seal_backlog;
mod segments;
mod shard;
mod splicing;
mod stored;
mod waits;
mod write_paths;
