//! Stored results, and everything that is computed from them alone.
//!
//! [`results`] has the format and [`report`] shows one result. [`compare`] judges two and [`history`]
//! many, with the estimates of [`statistics`]. Begin with [`results::schema`].

pub mod compare;
pub mod history;
pub mod report;
pub mod results;
pub(crate) mod statistics;
