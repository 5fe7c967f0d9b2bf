//! The system under test: ackmark's own brokers and controllers.
//!
//! A [`shard`] handles requests without I/O. [`node`] runs shards in a process, with logs that
//! [`log_manager`] opens in [`storage`], and [`sim`] runs them on simulated time. [`object_storage`]
//! holds the remote WAL. Begin with [`shard`], which follows one record.

pub(crate) mod log_manager;
pub mod node;
pub mod object_storage;
pub mod shard;
pub mod sim;
pub mod storage;
