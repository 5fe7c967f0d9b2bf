//! Stored results, and everything that is computed from them alone.
//!
//! [`results`] has the format and [`report`] shows one result. [`compare`] judges two and [`history`]
//! many, with the estimates of [`statistics`]. [`cpu_model`] predicts CPU time. Begin with
//! [`results::schema`].

pub mod compare;
pub mod cpu_model;
pub mod history;
pub mod report;
pub mod results;
pub(crate) mod statistics;
