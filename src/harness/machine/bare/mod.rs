//! Reference programs that move the same bytes as the brokers, without a protocol.

pub(crate) mod relay;
pub(crate) mod stream;
pub(crate) mod writer;
