//! `ackmark model`: predicts the CPU time of a load at settings that were not measured.

use std::path::PathBuf;

use clap::Args;

use crate::analysis::cpu_model::costs::Costs;
use crate::analysis::cpu_model::load::{KEYS, setting};
use crate::analysis::cpu_model::observed::groups;
use crate::analysis::cpu_model::{text, trial};
use crate::analysis::results::folder;
use crate::analysis::results::schema::RunResult;

use super::exit::{Exit, Failure};

/// Experimental: predict CPU time and saturation at settings that were not measured
///
/// Fits a cost model to the CPU time of the measured cells. If a key (rate, partitions, ...) has
/// three or more values, the cells with its largest value are held out to test the model. The exit
/// status is 1 if a held-out cell's prediction is more than 25 % off. The predicted saturation rate
/// can be several times too high.
#[derive(Debug, Args)]
pub struct ModelArguments {
    /// Result folders or result.json files, all from one machine
    #[arg(value_name = "RESULT", required = true)]
    results: Vec<PathBuf>,

    /// Predict at this setting, such as rate=1M/s; may be repeated. Other settings are those of the
    /// first cell
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    at: Vec<(usize, f64)>,
}

/// Runs `ackmark model`.
pub fn run(arguments: &ModelArguments) -> Result<Exit, Failure> {
    let load = |path: &PathBuf| folder::load(path).map_err(|error| Failure::usage(&error));
    let results: Vec<RunResult> =
        arguments.results.iter().map(load).collect::<Result<_, Failure>>()?;
    let mut exit = Exit::Done;
    let (mut parts, mut refused) = (Vec::new(), None);
    for group in groups(&results).map_err(|error| Failure::usage(&error))? {
        let costs = match Costs::of(&group.seen) {
            Ok(costs) => costs,
            Err(refusal) => {
                refused.get_or_insert(format!("{}: {refusal}", group.name));
                continue;
            }
        };
        let predictions = trial::predictions(&group, &costs);
        if !predictions.iter().all(trial::Prediction::is_right) {
            exit = Exit::Short;
        }
        let mut part = text::group(&group, &costs, &predictions);
        if let Some(first) = group.seen.first().filter(|_| !arguments.at.is_empty()) {
            let mut load = first.load;
            arguments.at.iter().for_each(|&(key, value)| (KEYS[key].set)(&mut load, value));
            part.push_str(&text::answer(&group, &costs, &load));
        }
        parts.push(part);
    }
    super::print(&parts.join("\n"))?;
    // If the model could not be fitted to one group of cells, report that only now, after the other
    // groups have been printed.
    refused.map_or(Ok(exit), |refusal| Err(Failure::unusable(refusal)))
}
