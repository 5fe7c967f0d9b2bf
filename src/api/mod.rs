//! The library's entry points, re-exported at the crate root.
//!
//! `runner` runs workloads, `survey` runs surveys, and `files` loads, stores and compares.

mod error;
mod files;
mod runner;
mod survey;

pub use error::{Error, ErrorKind};
pub use files::{compare_results, load_result, load_workload, save_result};
pub use runner::Runner;
pub use survey::SurveyResult;
