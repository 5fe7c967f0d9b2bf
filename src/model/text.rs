//! Formats costs and predictions for a terminal of 120 columns.

use crate::report::numbers;
use crate::report::table::laid_out;

use super::costs::{Costs, Estimate, Refusal, beyond};
use super::load::{KEYS, Load};
use super::observed::Group;
use super::terms::Term;
use super::trial::{ERROR_MAX, Figure, Prediction};

/// Target CPU utilisation, which leaves headroom for bursts.
const BUSY: f64 = 0.7;

/// Below this share of the offered rate, a cell is saturated.
const KEPT_UP: f64 = 0.95;

/// Columns of the prediction table.
const HEADER: [&str; 6] = ["", "predicted", "95 %", "measured", "error", ""];

/// The fitted costs of a group and their validation. Each line ends with `\n`.
pub fn group(group: &Group, costs: &Costs, predictions: &[Prediction]) -> String {
    let mut text = format!("{}: CPU costs fitted to {} cells\n", group.name, group.seen.len());
    let mut cells = group.seen.iter().chain(&group.held_out);
    if cells.any(|cell| cell.demand.records < KEPT_UP * cell.load.rate) {
        text.push_str(
            "! some cells did not reach the offered rate, so the fit is unreliable: a process was \
             saturated or the host\n  was busy; lower matrix.rate or use an idle host\n",
        );
    }
    text.push('\n');
    text.push_str(&prices(costs));
    if predictions.is_empty() {
        text.push_str(
            "\nNot validated: holding cells out needs a matrix key with three or more values.\n",
        );
        return text;
    }
    let by = match group.held_out_by.as_slice() {
        [] => String::new(),
        keys => format!(" (the largest value of {})", keys.join(", of ")),
    };
    text.push_str(&format!("\nHeld out{by}: predicted and measured broker CPU\n\n"));
    text.push_str(&table_of(group, predictions));
    text.push_str(&verdict(predictions));
    text
}

fn prices(costs: &Costs) -> String {
    let price = |estimate: Estimate| {
        let time = |seconds: f64| numbers::latency((seconds * 1e9).round() as u64);
        [time(estimate.value), format!("{} to {}", time(estimate.low), time(estimate.high))]
    };
    let rows = costs.prices().into_iter().map(|(term, estimate)| {
        let [value, range] = price(estimate);
        vec![term.name.to_owned(), value, range]
    });
    let mut text = laid_out(["broker CPU time", "", "95 %"], rows, |column| column > 0);
    for term in costs.untold() {
        let Term { name, key, .. } = term;
        text.push_str(&format!("{name}: cannot be separated from the other costs; vary {key}\n"));
    }
    text
}

fn table_of(group: &Group, predictions: &[Prediction]) -> String {
    let rows = predictions.iter().map(|one| {
        let (show, unit): (fn(f64) -> String, _) = match one.figure {
            Figure::Cpus => (|value| format!("{value:.3}"), "CPUs"),
            Figure::Saturation => (numbers::count, "/s at most"),
        };
        let (said, range) = match &one.said {
            Ok(said) => (show(said.value), format!("{} to {}", show(said.low), show(said.high))),
            Err(_) => ("n/a".to_owned(), String::new()),
        };
        // Adding 0.0 turns -0.0 into 0.0.
        let percent = |error: f64| format!("{:+.0} %", (100.0 * error).round() + 0.0);
        let error = one.error().map(percent).unwrap_or_default();
        let verdict = if one.is_right() { "" } else { "WRONG" };
        let measured = format!("{} {unit}", show(one.measured));
        vec![name(group, &one.load, one.figure), said, range, measured, error, verdict.to_owned()]
    });
    let mut text = laid_out(HEADER, rows, |column| column > 0);
    let mut refusals: Vec<&Refusal> =
        predictions.iter().filter_map(|one| one.said.as_ref().err()).collect();
    refusals.dedup();
    refusals.iter().for_each(|refusal| text.push_str(&format!("n/a: {refusal}\n")));
    text
}

fn verdict(predictions: &[Prediction]) -> String {
    let right = predictions.iter().filter(|one| one.is_right()).count();
    let mut errors: Vec<f64> =
        predictions.iter().map(|one| one.error().map_or(f64::INFINITY, f64::abs)).collect();
    errors.sort_by(f64::total_cmp);
    let share = |error: f64| match error.is_finite() {
        true => format!("{:.0} %", 100.0 * error),
        false => "no prediction".to_owned(),
    };
    let [median, largest] = [errors[errors.len() / 2], errors[errors.len() - 1]].map(share);
    format!(
        "\n{}: {right} of {} predictions are within {:.0} %; median error {median}, largest {largest}\n",
        if right == predictions.len() { "met" } else { "SHORT" },
        predictions.len(),
        100.0 * ERROR_MAX,
    )
}

/// The CPUs that brokers would need under `load`, predicted from the costs of `group`.
pub fn answer(group: &Group, costs: &Costs, load: &Load) -> String {
    let said: Vec<String> =
        KEYS.iter().map(|key| format!("{}={}", key.name, (key.show)((key.of)(load)))).collect();
    let demand = load.demand();
    let mut text = format!(
        "\nAt {}:\n  {} batches/s, records per batch: {:.0}; {}/s of values per replica\n",
        said.join(" "),
        numbers::count(demand.batches),
        load.batch_records(),
        numbers::megabytes(demand.bytes),
    );
    match costs.needed(&demand, BUSY) {
        Err(refusal) => text.push_str(&format!("  no prediction: {refusal}\n")),
        Ok(Estimate { value, low, high }) => {
            let [value, low, high] = [value, low, high].map(numbers::significant);
            text.push_str(&format!(
                "  {value} CPUs ({low} to {high}) for all brokers, {:.0} % busy\n",
                100.0 * BUSY
            ));
        }
    }
    let beyond = beyond(load, &group.seen);
    if !beyond.is_empty() {
        let times =
            beyond.iter().map(|(key, times)| format!("{key} {}x", numbers::significant(*times)));
        let times: Vec<String> = times.collect();
        text.push_str(&format!(
            "  extrapolated: {}. The interval covers noise, not extrapolation error\n",
            times.join(", ")
        ));
    }
    text
}

/// Names `load` by the keys that vary within the group.
fn name(group: &Group, load: &Load, figure: Figure) -> String {
    let cells = || group.seen.iter().chain(&group.held_out).map(|cell| &cell.load);
    let differs = |of: fn(&Load) -> f64| cells().any(|other| of(other) != of(load));
    let keys = KEYS.iter().filter(|key| differs(key.of));
    // For a saturation figure the rate is the result, not an input.
    let keys = keys.filter(|key| figure == Figure::Cpus || key.name != "rate");
    let words: Vec<String> =
        keys.map(|key| format!("{}={}", key.name, (key.show)((key.of)(load)))).collect();
    words.join(" ")
}
