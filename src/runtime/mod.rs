//! The infrastructure that both the brokers and the load generator run on.
//!
//! [`engine`] has the event loops, and [`measure`] has the clock, the histograms and the stages of
//! a request. Begin with [`engine::App`].

pub mod engine;
pub mod measure;
