//! The library's entry points, re-exported at the crate root.
//!
//! `runner` runs workloads, `survey` runs surveys, and `files` loads, stores and compares.

mod error;
mod files;
mod runner;
mod survey;
mod workload;

pub use error::{Error, ErrorKind};
pub use files::{compare_results, load_result, save_result};
pub use runner::Runner;
pub use survey::SurveyResult;
pub use workload::{Workload, load_workload};
