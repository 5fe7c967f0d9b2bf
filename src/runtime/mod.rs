//! What the brokers and the load generator both run on.
//!
//! [`engine`] has the event loops, and [`measure`] the clock, the histograms and the stages of a
//! request. Begin with [`engine::App`].

pub mod engine;
pub mod measure;
