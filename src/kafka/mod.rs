//! Kafka's data and rules, without I/O.
//!
//! [`types`] has offsets, epochs and error codes, [`record`] the record batches, [`protocol`] the
//! state machines and [`wire`] the message codecs. Begin with [`protocol::partition`].

pub mod protocol;
pub mod record;
pub mod types;
pub mod wire;
