//! Samples hosts, devices and brokers before, during and after the load.

mod broker_probes;
pub(super) mod client_watch;
pub(super) mod cpu_use;
pub(super) mod devices;
pub(super) mod evidence;
pub mod floors;
pub(crate) mod hung_disks;
pub(crate) mod interference;
pub(super) mod isr_events;
pub(super) mod leader_watch;
pub mod links;
pub(super) mod machine;
pub mod partitions;
pub(super) mod rebuilds;
pub(crate) mod stalls;
pub(super) mod storage;
pub(super) mod traffic;
