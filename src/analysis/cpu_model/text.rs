//! Formats costs and predictions for a terminal of 120 columns.

use crate::analysis::report::document::{self, Block, Table, WIDTH};
use crate::analysis::report::numbers;

use super::costs::{Costs, Estimate, Refusal, beyond};
use super::load::{KEYS, Load};
use super::observed::Group;
use super::terms::Term;
use super::trial::{ERROR_MAX, Figure, Prediction};

/// The target CPU utilisation as a fraction, which leaves headroom for bursts.
const TARGET_UTILISATION: f64 = 0.7;

/// A cell counts as saturated if it achieved less than this fraction of the offered rate.
const ACHIEVED_FRACTION_MIN: f64 = 0.95;

const SATURATED: &str = "some cells did not reach the offered rate, so the fit is unreliable: a \
    process was saturated or the host was busy; lower matrix.rate or use an idle host";

/// Renders the fitted costs of a group and their validation. Each line ends with `\n`.
pub fn group(group: &Group, costs: &Costs, predictions: &[Prediction]) -> String {
    let title = format!("{}: CPU costs fitted to {} cells", group.name, group.seen.len());
    let mut blocks = vec![Block::Headline(title)];
    let mut cells = group.seen.iter().chain(&group.held_out);
    if cells.any(|cell| cell.demand.records < ACHIEVED_FRACTION_MIN * cell.load.rate) {
        blocks.push(Block::Warnings(vec![SATURATED.to_owned()]));
    }
    blocks.push(prices(costs));
    if predictions.is_empty() {
        let why = "Not validated: holding cells out needs a matrix key with three or more values.";
        blocks.push(Block::paragraph(why));
    } else {
        blocks.extend([held_out(group, predictions), Block::Headline(verdict(predictions))]);
    }
    document::text(&blocks, WIDTH)
}

fn prices(costs: &Costs) -> Block {
    let time = |seconds: f64| numbers::latency((seconds * 1e9).round() as u64);
    let mut table = Table::new(&["broker CPU time"]).numbers(&["", "95 %"]);
    for (term, Estimate { value, low, high }) in costs.prices() {
        table.push([term.name.to_owned(), time(value), format!("{} to {}", time(low), time(high))]);
    }
    let mut blocks = vec![table.into()];
    for Term { name, key, .. } in costs.untold() {
        let note = format!("{name}: cannot be separated from the other costs; vary {key}");
        blocks.push(Block::Note(note));
    }
    Block::group(blocks)
}

fn held_out(group: &Group, predictions: &[Prediction]) -> Block {
    let mut table = Table::new(&[""]).numbers(&["predicted", "95 %", "measured", "error", ""]);
    for one in predictions {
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
        let name = name(group, &one.load, one.figure);
        table.push([name, said, range, measured, error, verdict.to_owned()]);
    }
    let mut refusals: Vec<&Refusal> =
        predictions.iter().filter_map(|one| one.said.as_ref().err()).collect();
    refusals.dedup();
    let mut blocks = vec![table.into()];
    blocks.extend(refusals.iter().map(|refusal| Block::Note(format!("n/a: {refusal}"))));
    let by = match group.held_out_by.as_slice() {
        [] => String::new(),
        keys => format!(" (the largest value of {})", keys.join(", of ")),
    };
    Block::section(format!("Held out{by}: predicted and measured broker CPU"), blocks)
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
        "{}: {right} of {} predictions are within {:.0} %; median error {median}, largest {largest}",
        if right == predictions.len() { "met" } else { "SHORT" },
        predictions.len(),
        100.0 * ERROR_MAX,
    )
}

/// Renders the number of CPUs that the brokers would need under `load`, predicted from the costs of
/// `group`.
pub fn answer(group: &Group, costs: &Costs, load: &Load) -> String {
    let said: Vec<String> =
        KEYS.iter().map(|key| format!("{}={}", key.name, (key.show)((key.of)(load)))).collect();
    let demand = load.demand();
    let mut lines = vec![format!(
        "{} batches/s, records per batch: {:.0}; {}/s of values per replica",
        numbers::count(demand.batches),
        load.batch_records(),
        numbers::megabytes(demand.bytes),
    )];
    lines.push(match costs.needed(&demand, TARGET_UTILISATION) {
        Err(refusal) => format!("no prediction: {refusal}"),
        Ok(Estimate { value, low, high }) => {
            let [value, low, high] = [value, low, high].map(numbers::significant);
            format!(
                "{value} CPUs ({low} to {high}) for all brokers, {:.0} % busy",
                100.0 * TARGET_UTILISATION
            )
        }
    });
    let beyond = beyond(load, &group.seen);
    if !beyond.is_empty() {
        let times =
            beyond.iter().map(|(key, times)| format!("{key} {}x", numbers::significant(*times)));
        let times = times.into_iter().collect::<Vec<_>>().join(", ");
        lines.push(format!(
            "extrapolated: {times}. The interval covers noise, not extrapolation error"
        ));
    }
    let section = Block::section(format!("At {}:", said.join(" ")), vec![Block::List(lines)]);
    format!("\n{}", document::text(&[section], WIDTH))
}

/// Names `load` by the keys that vary within the group.
fn name(group: &Group, load: &Load, figure: Figure) -> String {
    let cells = || group.seen.iter().chain(&group.held_out).map(|cell| &cell.load);
    let differs = |of: fn(&Load) -> f64| cells().any(|other| of(other) != of(load));
    let keys = KEYS.iter().filter(|key| differs(key.of));
    // When the saturation rate is predicted, the rate is the result and not an input.
    let keys = keys.filter(|key| figure == Figure::Cpus || key.name != "rate");
    let words: Vec<String> =
        keys.map(|key| format!("{}={}", key.name, (key.show)((key.of)(load)))).collect();
    words.join(" ")
}
