//! Explains why none of a run's cells (combinations of settings) matches a cell in the history of
//! its workload, which leaves nothing to compare the run with.

use super::entry::EntryCell;
use super::names::without_rate;
use super::run::Run;

/// The largest ratio between two achieved rates that is not reported as a change of the rate
/// setting.
const RATE_RATIO_MAX: f64 = 1.1;

/// Describes what differs between the cells of `earlier` and of `run`.
pub(super) fn between(earlier: &Run, run: &Run) -> String {
    let changed: Vec<_> = earlier
        .workload_settings
        .iter()
        .filter_map(|(key, then)| {
            let now = run.workload_settings.get(key)?;
            (now != then).then(|| format!("{key} was {then} and is {now}"))
        })
        .collect();
    if !changed.is_empty() {
        return changed.join("; ");
    }
    // The lines of earlier releases have no settings, only cell names, digests and values.
    let namesakes = earlier.entry.cells.iter().find_map(|then| {
        let is_namesake = |now: &&EntryCell| without_rate(&now.name) == without_rate(&then.name);
        Some((then, run.entry.cells.iter().find(is_namesake)?))
    });
    let Some((then, now)) = namesakes else {
        let [then, now] = [earlier, run].map(|run| {
            run.entry.cells.iter().map(|cell| cell.name.as_str()).collect::<Vec<_>>().join(", ")
        });
        return format!("the cells were {then} and are {now}");
    };
    let rates = match rate(then).zip(rate(now)) {
        Some((then, now)) if then.max(now) > RATE_RATIO_MAX * then.min(now) => {
            format!(", and its rate was {then:.0}/s and is {now:.0}/s")
        }
        _ => String::new(),
    };
    format!("{} has other settings{rates}; `ackmark compare` on both results names them", now.name)
}

fn rate(cell: &EntryCell) -> Option<f64> {
    cell.figures.iter().find(|figure| figure.name == "rate").map(|figure| figure.value)
}
