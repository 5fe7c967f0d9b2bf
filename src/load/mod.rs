//! The clients, which reach any cluster through Kafka's protocol.
//!
//! [`driver`] generates the load, [`client`] connects, logs in and administers, and [`checker`] finds
//! lost, duplicated and reordered records. Begin with [`driver`].

pub mod checker;
pub mod client;
pub(crate) mod connection_settings;
pub mod driver;
