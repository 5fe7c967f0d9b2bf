//! Clients for brokers and controllers. The load generator is in `driver`.
//!
//! - Connections: [`link`] (reconnecting, on an engine), [`blocking`] (one request at a time),
//!   [`access`] (TLS and credentials), [`sasl`] and [`logged_in`] (authentication).
//! - Requests: [`versions`], [`describe`], [`cluster_view`] (brokers and leaders), [`groups`],
//!   [`settings`], [`topics`], [`quorum`], [`traffic`] and [`clocks`].
//! - [`metadata_log`] reads the metadata log, [`leadership`] extracts elections from it, and
//!   [`workbench`] impersonates brokers.

pub mod access;
pub(crate) mod batch_scan;
pub mod blocking;
pub(crate) mod checked_offsets;
pub mod clocks;
pub mod cluster_view;
pub(crate) mod current_load;
pub mod describe;
mod each_broker;
pub(crate) mod endpoint;
pub(crate) mod errors;
pub(crate) mod existing_topic;
pub(crate) mod gauges;
pub mod groups;
pub(crate) mod inspection;
pub mod leadership;
pub mod link;
pub mod logged_in;
pub mod metadata_log;
pub(crate) mod oauth;
pub(crate) mod permissions;
pub mod quorum;
pub(crate) mod quotas;
pub(crate) mod retention_room;
pub(crate) mod routes;
pub(crate) mod run_topics;
pub mod sasl;
pub mod settings;
pub(crate) mod storage;
pub(crate) mod topic_leaders;
pub(crate) mod topic_readers;
pub mod topics;
pub mod traffic;
pub mod versions;
mod wall_clock;
pub mod workbench;
pub(crate) mod write_limit;
