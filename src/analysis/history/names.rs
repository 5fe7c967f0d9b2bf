//! Keeps the history of a cell (combination of settings) in one series when its name gains or loses
//! the rate. A name includes the rate only while the workload has several rates, whereas the digest
//! of the cell's settings always covers it.

use std::collections::BTreeMap;

use super::entry::EntryCell;
use super::run::Run;

/// Renames each cell to the name that it has in the last of `runs` that measured it. A name keeps
/// its rate if, in some run, only the rate distinguishes it from another cell.
pub(super) fn unify(runs: &mut [Run]) {
    let series = |cell: &EntryCell| (without_rate(&cell.name).to_owned(), cell.settings.clone());
    let mut names: BTreeMap<(String, String), String> = BTreeMap::new();
    for cells in runs.iter().rev().map(|run| &run.entry.cells) {
        for cell in cells {
            let name = names.entry(series(cell)).or_insert_with(|| cell.name.clone());
            if *name != cell.name && cells.iter().any(|other| other.name == *name) {
                name.clone_from(&cell.name);
            }
        }
    }
    for cell in runs.iter_mut().flat_map(|run| &mut run.entry.cells) {
        let name = &names[&series(cell)];
        cell.name.clone_from(name);
    }
}

pub(super) fn without_rate(name: &str) -> &str {
    let Some((mode, last)) = name.rsplit_once(' ') else { return name };
    let number = last.strip_suffix("/s").or_else(|| last.strip_suffix('%'));
    if number.is_some_and(|number| number.parse::<u64>().is_ok()) { mode } else { name }
}
