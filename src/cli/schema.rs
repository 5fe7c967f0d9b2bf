//! `ackmark schema`: prints the JSON schemas, for editors and other programs.

use clap::{Args, ValueEnum};

use crate::analysis::results::schema;
use crate::config::workload;
use crate::studies::isr_cost;
use crate::studies::shared::stored;

use super::exit::{Exit, Failure};

/// Print the JSON Schema of workload files, results, surveys or isr-cost's output
///
/// An editor with a TOML language server (taplo, Even Better TOML) checks and completes a workload
/// whose first line is "#:schema PATH", where PATH is the file in which you saved the printed
/// schema.
#[derive(Debug, Args)]
pub struct SchemaArguments {
    /// Schema to print
    #[arg(value_name = "WHAT")]
    what: Subject,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Subject {
    /// A workload file
    Workload,
    /// result.json, the result of one workload
    Result,
    /// survey.json, the outcome of a survey, a verdict or a capacity search
    Survey,
    /// isr-cost.json, and the output of isr-cost --json
    IsrCost,
}

/// Runs `ackmark schema`.
pub fn run(arguments: &SchemaArguments) -> Result<Exit, Failure> {
    let schema = match arguments.what {
        Subject::Workload => workload::json_schema(),
        Subject::Result => schema::json_schema(),
        Subject::Survey => stored::json_schema(),
        Subject::IsrCost => isr_cost::stored::json_schema(),
    };
    super::print(&format!("{schema:#}\n"))?;
    Ok(Exit::Done)
}
