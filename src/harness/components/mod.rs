//! Benchmarks of single components: the controller, the load generator, the log writer and the
//! journal.

pub mod controller;
pub(crate) mod driver;
pub mod floor;
pub(crate) mod journal;
pub(crate) mod rounds;
