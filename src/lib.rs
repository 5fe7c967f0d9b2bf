//! Measures what durability costs an acknowledged write: page cache, fsync and O_DIRECT under
//! Kafka's replication rules, with a real log, real followers and a real controller.
//!
//! # Run a workload
//!
//! A [`Runner`] starts a cluster from the `ackmark` executable, drives a [`Workload`] against it and
//! returns a [`RunResult`]. [`Runner::survey`] runs the built-in survey instead.
//!
//! ```no_run
//! let workload = ackmark::load_workload("default", &["rate=5k/s"])?;
//! let result = ackmark::Runner::new("ackmark", "/mnt/nvme").run(&workload)?;
//! assert!(result.is_valid() && result.violations().is_empty());
//! for cell in &result.cells {
//!     println!("{}: {:?} ns", cell.name, cell.latency.acknowledged.percentiles_ns.get("p99"));
//! }
//! ackmark::save_result(&result, "results")?;
//! # Ok::<(), ackmark::Error>(())
//! ```
//!
//! [`report::terminal::render`] and [`report::html::render`] format a result.
//!
//! # Compare two results
//!
//! ```no_run
//! let base = ackmark::load_result("base/result.json")?;
//! let new = ackmark::load_result("new/result.json")?;
//! let comparison = ackmark::compare_results(&base, &new, &[])?;
//! print!("{}", ackmark::compare::text::report(&comparison));
//! # Ok::<(), ackmark::Error>(())
//! ```
//!
//! # Step a state machine
//!
//! The replication rules do no I/O and read no clock. [`protocol::partition::Partition::step`] takes
//! one input and the time, and emits what the caller must do: append, respond or propose an ISR.
//!
//! # Examples
//!
//! `docs/examples` has a complete program for each of these. In a checkout:
//!
//! ```sh
//! cargo run --release --example run_workload -- ackmark /mnt/nvme results
//! cargo run --release --example compare_results -- BASE NEW
//! cargo run --example step_partition
//! ```
//!
//! The modules behind the `ackmark` command (storage, engines, brokers, load generator, simulator)
//! are public but hidden here. `ARCHITECTURE.md` describes them.

mod api;
mod bench;
mod deprecated;
mod log_manager;
mod statistics;
mod survey;

pub use self::api::{
    Error, ErrorKind, Runner, SurveyResult, compare_results, load_result, load_workload,
    save_result,
};
#[doc(inline)]
pub use self::config::workload::Workload;
#[doc(inline)]
pub use self::results::schema::RunResult;

pub mod compare;
pub mod config;
pub mod protocol;
pub mod report;
pub mod results;
pub mod types;

// Hidden from rustdoc only, so that `missing_docs` still applies to them.
#[cfg_attr(doc, doc(hidden))]
pub mod checker;
#[cfg_attr(doc, doc(hidden))]
pub mod cli;
#[cfg_attr(doc, doc(hidden))]
pub mod client;
#[cfg_attr(doc, doc(hidden))]
pub mod driver;
#[cfg_attr(doc, doc(hidden))]
pub mod engine;
#[cfg_attr(doc, doc(hidden))]
pub mod environment;
#[cfg_attr(doc, doc(hidden))]
pub mod experiment;
#[cfg_attr(doc, doc(hidden))]
pub mod faults;
#[cfg_attr(doc, doc(hidden))]
pub mod history;
#[cfg_attr(doc, doc(hidden))]
pub mod host;
#[cfg_attr(doc, doc(hidden))]
pub mod live;
#[cfg_attr(doc, doc(hidden))]
pub mod measure;
#[cfg_attr(doc, doc(hidden))]
pub mod model;
#[cfg_attr(doc, doc(hidden))]
pub mod node;
#[cfg_attr(doc, doc(hidden))]
pub mod object_storage;
#[cfg_attr(doc, doc(hidden))]
pub mod record;
#[cfg_attr(doc, doc(hidden))]
pub mod scenario;
#[cfg_attr(doc, doc(hidden))]
pub mod sim;
#[cfg_attr(doc, doc(hidden))]
pub mod storage;
#[cfg_attr(doc, doc(hidden))]
pub mod system;
#[cfg_attr(doc, doc(hidden))]
pub mod wire;

#[doc(hidden)]
pub use self::object_storage as store;
