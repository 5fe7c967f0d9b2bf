//! The one integration binary: what only shows when the rooms stand together.
#![expect(clippy::unwrap_used, reason = "in a test a failed step is a failed test")]

mod architecture;
mod bad_input;
mod citations;
mod clean_stop;
mod client;
mod cluster;
mod commands;
mod deploy;
mod drive;
mod experiments;
mod faults;
mod golden;
mod group_input;
mod hosts;
mod html;
mod idempotence;
mod isr_events;
mod isr_gate;
mod judging;
mod kafka_api;
mod kcat;
mod limits;
mod live;
mod local_cluster;
mod main_job;
mod metrics;
mod moves;
mod object_store;
mod quorum;
mod rebalance;
mod recovery;
mod remote_wal;
mod replacements;
mod rest;
mod retention;
mod runs;
#[path = "../support/s3.rs"]
mod s3_service;
mod schemas;
mod surroundings;
mod synthetic;
mod tls;
mod workloads;
mod zones;
