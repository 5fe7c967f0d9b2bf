//! Members of a consumer group as real clients: many on one event loop, or one in a process of its
//! own.
//!
//! When a member joins, stops and commits is [`crate::protocol::group::member`]'s; here are its
//! connections, its records, and what it notes of them. Reading order: `spec` (what a member is
//! told), `asking` (requests and answers as bytes), `coordinator` (a member's three connections),
//! `directory` (who leads, who coordinates), `reader` (records of a partition), `member` (all of it
//! together), `member_loop` (the program for an engine), `run` (the door).

mod asking;
mod coordinator;
mod directory;
mod member;
mod member_loop;
mod reader;
pub mod run;
pub mod spec;
