//! Prepares the hosts and the object store of a run, and starts and stops its clusters.

pub(super) mod cluster;
pub(super) mod deleted_logs;
pub(super) mod deployment;
pub(super) mod identity;
pub(super) mod objects;
pub(crate) mod remote;
