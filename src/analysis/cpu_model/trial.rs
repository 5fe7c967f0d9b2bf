//! Validates the CPU cost model by comparing its predictions with measured loads (cells) that were
//! held out of the fit.

use crate::analysis::report::bars::Bar;
use crate::analysis::report::targets::{Measured, TARGETS};
use crate::analysis::results::schema::RunResult;

use super::costs::{Costs, Estimate, Refusal};
use super::load::Load;
use super::observed::{Group, groups};

/// The largest relative error at which a prediction still counts as right.
pub const ERROR_MAX: f64 = 0.25;

/// The minimum number of predictions from which the model's accuracy target is judged.
const PREDICTIONS_MIN: usize = 12;

/// A prediction for a held-out cell, with the value that was measured.
#[derive(Clone, Debug, PartialEq)]
pub struct Prediction {
    /// The load for which the prediction is made.
    pub load: Load,
    /// The quantity that is predicted.
    pub figure: Figure,
    /// The estimate, or the reason for refusing one.
    pub said: Result<Estimate, Refusal>,
    /// The measured value.
    pub measured: f64,
}

/// The quantity that is predicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Figure {
    /// The number of CPUs that the brokers keep busy.
    Cpus,
    /// The highest sustained rate, in records per second.
    Saturation,
}

impl Prediction {
    /// Returns the signed error relative to the measured value, or `None` without an estimate.
    pub fn error(&self) -> Option<f64> {
        self.said.as_ref().ok().map(|said| said.value / self.measured - 1.0)
    }

    /// Returns whether there is an estimate and its relative error is at most `ERROR_MAX`.
    pub fn is_right(&self) -> bool {
        self.error().is_some_and(|error| error.abs() <= ERROR_MAX)
    }
}

/// Predicts the CPU usage of each validation cell of `group`, and the rate of each of its
/// saturation searches.
pub fn predictions(group: &Group, costs: &Costs) -> Vec<Prediction> {
    let cells = group.held_out.iter().map(|cell| Prediction {
        load: cell.load,
        figure: Figure::Cpus,
        said: costs.busy(&cell.load.demand(), cell.cpus),
        measured: cell.busy.brokers,
    });
    let searched = group.searched.iter().map(|found| Prediction {
        load: found.load,
        figure: Figure::Saturation,
        said: costs.saturation(&found.load, found.cpus),
        measured: found.load.rate,
    });
    cells.chain(searched).collect()
}

/// Judges the model's accuracy target for each group of cells in `result` that differ only in their
/// load. A group is skipped if too few of its measurements were held out of the fit to test it.
pub fn bars(result: &RunResult) -> Vec<Bar> {
    let of_group = |group: Group| {
        let predictions = predictions(&group, &Costs::of(&group.seen).ok()?);
        let right = predictions.iter().filter(|one| one.is_right()).count();
        let count = predictions.len();
        let errors = predictions.iter().map(|one| one.error().map_or(f64::INFINITY, f64::abs));
        let worst = Measured::Exact(errors.max_by(f64::total_cmp)?);
        (count >= PREDICTIONS_MIN)
            .then(|| TARGETS.model.judge(&group.name, worst, format!("{right} of {count}")))
    };
    // Most results are unsuitable for the model, and get no targets.
    groups(std::slice::from_ref(result))
        .unwrap_or_default()
        .into_iter()
        .filter_map(of_group)
        .collect()
}
