//! Measures what durability costs an acknowledged write: page cache, fsync and O_DIRECT under
//! Kafka's replication rules, with a real log, real followers and a real controller.
//!
//! # Entry points
//!
//! - [`config::workload::Workload`] parses and validates a workload file.
//! - [`results::folder::load`] reads a stored result into a [`results::schema::RunResult`].
//! - [`report::terminal::render`] and [`report::html::render`] format results.
//! - [`cli::main`] is the `ackmark` command.
//!
//! ```no_run
//! use std::path::Path;
//!
//! let result = ackmark::results::folder::load(Path::new("results/experiments/remote-wal"))?;
//! print!("{}", ackmark::report::terminal::render(&result));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Layers
//!
//! Each layer depends only on those listed before it. `ARCHITECTURE.md` has the dependencies of
//! each module.
//!
//! 1. **Protocol**, without I/O: [`types`], [`record`] (record batches), [`protocol`] (state
//!    machines), [`wire`] (Kafka messages), [`checker`] (data verification).
//! 2. **Runtime**: [`measure`] (clock, histograms), [`experiment`] (workload keys), [`config`]
//!    (parsing), [`engine`] (event loops), [`storage`] (partition logs), [`object_storage`] (remote WAL),
//!    [`environment`] (host and device probes).
//! 3. **Cluster**: [`host`] (broker request handling), [`node`] (broker and controller processes),
//!    [`sim`] (deterministic simulation).
//! 4. **Benchmark**: [`client`], [`driver`] (load generator), [`faults`], [`system`] (cluster under
//!    test), [`results`] (stored format), [`scenario`] (orchestration), [`live`] (monitoring).
//! 5. **Analysis and command line**: [`report`], [`compare`], [`history`], [`model`]
//!    (experimental), [`cli`].

pub mod types;

pub mod record;

pub mod protocol;

pub mod sim;

pub mod wire;

pub mod measure;

pub mod engine;

pub mod storage;

pub mod object_storage;
#[doc(hidden)]
pub use self::object_storage as store;

pub mod experiment;

pub mod config;

pub mod environment;

pub mod host;

pub mod node;

pub mod client;

pub mod checker;

pub mod driver;

pub mod faults;

pub mod system;

pub mod results;

pub mod report;

pub mod compare;

pub mod model;

pub mod history;

pub mod scenario;

pub mod live;

mod survey;

pub mod cli;

mod deprecated;
