//! Runs the members of a consumer group as real clients, either many on one event loop or one in a
//! process of its own.
//!
//! [`crate::kafka::protocol::group::member`] decides when a member joins, stops and commits; this
//! module does its I/O. Reading order: `spec` (settings), `messages` (wire format), `coordinator`
//! (connections), `directory` (lookups), `reader` (one partition), `member`, `member_loop` (the
//! engine application), `run` (the entry points), `unread` (what is left after the load).

mod coordinator;
mod directory;
mod member;
mod member_loop;
mod messages;
mod reader;
pub mod run;
pub mod spec;
pub(crate) mod unread;
