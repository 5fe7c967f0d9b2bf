//! Finds stalls, which are periods in which records are acknowledged much later than usual, and
//! names their causes.
//!
//! Each thread of the load generator has a [`finder`], which groups its late batches and signals
//! when a response is overdue. Meanwhile `machine::stall_sampler` takes [`sample`]s of the brokers'
//! threads and devices, and notes when the whole machine pauses. After the load has ended,
//! [`attribution`] names each stall's [`cause`] from those samples and from the [`log_waits`] that
//! the brokers report.

pub(crate) mod attribution;
pub(crate) mod cause;
pub(crate) mod finder;
pub(crate) mod log_waits;
pub(crate) mod sample;
pub(crate) mod spans;
pub(crate) mod thinning;
pub(crate) mod unpaused;
