//! Keeps a cell's series together when its name gains or loses the rate. A name has the rate only
//! while the workload has several, but the digest of its settings always covers it.

use std::collections::BTreeMap;

use super::run::Run;

/// Gives each cell the name that it has in the last of `runs` that measured it.
pub(super) fn unify(runs: &mut [Run]) {
    let mut latest = BTreeMap::new();
    for cell in runs.iter_mut().rev().flat_map(|run| &mut run.entry.cells) {
        let series = (without_rate(&cell.name).to_owned(), cell.settings.clone());
        let name = latest.entry(series).or_insert_with(|| cell.name.clone());
        cell.name.clone_from(name);
    }
}

pub(super) fn without_rate(name: &str) -> &str {
    let Some((mode, last)) = name.rsplit_once(' ') else { return name };
    let number = last.strip_suffix("/s").or_else(|| last.strip_suffix('%'));
    if number.is_some_and(|number| number.parse::<u64>().is_ok()) { mode } else { name }
}
