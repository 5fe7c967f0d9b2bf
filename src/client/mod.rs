//! Clients of a cluster: of its brokers and of its controllers.
//!
//! Reading order: [`link`] (a connection that is meant to stay up: for whoever lives on an engine),
//! [`blocking`] (asking a node one question after another: for everybody else), [`access`]
//! (encrypted or not, logged in or not), [`sasl`] (logging in, [`logged_in`] for whoever lives on
//! an engine) and what is asked: [`versions`], [`describe`] (the cluster as its commands show it),
//! [`glance`] (who leads, who is there), [`groups`], [`settings`], [`topics`], [`quorum`],
//! [`traffic`] and [`clocks`] (of `each_broker`). Then [`metadata_log`] (its one reader) with
//! [`leadership`] (whom controllers elect), and [`workbench`] (a client that plays brokers).
//!
//! The load is not made here: it is the `driver`'s.

pub mod access;
pub mod blocking;
pub mod clocks;
pub mod describe;
mod each_broker;
pub mod glance;
pub mod groups;
pub mod leadership;
pub mod link;
pub mod logged_in;
pub mod metadata_log;
pub(crate) mod oauth;
pub mod quorum;
pub(crate) mod run_topics;
pub mod sasl;
pub mod settings;
pub(crate) mod storage;
pub mod topics;
pub mod traffic;
pub mod versions;
pub mod workbench;
