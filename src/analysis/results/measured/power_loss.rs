//! Withdraws the guarantee of surviving power loss from cells whose syncs may not reach stable
//! storage.

use crate::analysis::results::schema;

/// Replaces the `guarantee` text of each cell (combination of settings) whose durability mode
/// syncs, if its syncs may not survive power loss. The reason is the cell's own `power_loss_doubt`,
/// or else `run`, which applies to the whole run. Returns a warning if any text was replaced.
pub fn power_loss_doubts(cells: &mut [schema::Cell], run: Option<&str>) -> Option<String> {
    let mut withdrawn = Vec::new();
    for cell in cells.iter_mut().filter(|cell| is_synced(&cell.factors.durability)) {
        let doubt = cell.power_loss_doubt.take().or_else(|| run.map(str::to_owned));
        if let Some(doubt) = &doubt {
            cell.guarantee = format!("NOT SHOWN to survive power loss: {doubt}");
            withdrawn.push((cell.name.clone(), doubt.clone()));
        }
        cell.power_loss_doubt = doubt;
    }
    let (name, doubt) = withdrawn.first()?;
    let others = match withdrawn.len() {
        1 => String::new(),
        count => format!(" and {} more cells", count - 1),
    };
    Some(format!("syncs are NOT SHOWN to survive power loss in {name}{others}: {doubt}"))
}

pub(in crate::analysis::results) fn is_synced(durability: &str) -> bool {
    ["fsync", "direct-fsync", "direct-dsync"].contains(&durability)
}
