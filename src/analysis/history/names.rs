//! Keeps the history of a cell (combination of settings) in one series when the workload gains or
//! loses other cells. A name includes a setting, such as the rate, only while the workload has
//! several values of it, whereas the digest of the cell's settings always covers it.

use std::collections::BTreeMap;

use super::entry::{Entry, EntryCell};

/// Renames each cell to the name that it has in the last of `runs` that measured it. A cell keeps
/// its longer name if, in some run, only that name distinguishes it from another cell.
pub(super) fn unify(runs: &mut [Entry]) {
    let series = |cell: &EntryCell| (stem(&cell.name).to_owned(), cell.settings.clone());
    let mut names: BTreeMap<(String, String), String> = BTreeMap::new();
    for cells in runs.iter().rev().map(|run| &run.cells) {
        for cell in cells {
            let name = names.entry(series(cell)).or_insert_with(|| cell.name.clone()).clone();
            let has_name = |other: &EntryCell| {
                other.name != cell.name
                    && (other.name == name || names.get(&series(other)) == Some(&name))
            };
            if name != cell.name && cells.iter().any(has_name) {
                names.insert(series(cell), cell.name.clone());
            }
        }
    }
    for cell in runs.iter_mut().flat_map(|run| &mut run.cells) {
        let name = &names[&series(cell)];
        cell.name.clone_from(name);
    }
}

/// Returns the part of a cell's name that does not depend on the other cells. It ends with the
/// durability mode, which is the word after `acks`.
fn stem(name: &str) -> &str {
    let end = name.find("acks=").and_then(|start| {
        let (length, _) = name[start..].match_indices(' ').nth(1)?;
        Some(start + length)
    });
    without_rate(&name[..end.unwrap_or(name.len())])
}

pub(super) fn without_rate(name: &str) -> &str {
    let Some((mode, last)) = name.rsplit_once(' ') else { return name };
    let number = last.strip_suffix("/s").or_else(|| last.strip_suffix('%'));
    if number.is_some_and(|number| number.parse::<u64>().is_ok()) { mode } else { name }
}
