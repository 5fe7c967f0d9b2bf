//! Generates the key tables of the workload reference page, and leaves its prose unchanged.

use super::TableRows;
use super::table::Row;

/// Returns `page` with the first Markdown table below the heading of each of `tables` regenerated.
pub fn filled(page: &str, tables: &[TableRows]) -> String {
    let mut filled = String::new();
    let mut due: Option<&TableRows> = None;
    let mut is_replaced = false;
    for line in page.lines() {
        let heading = |table: &&TableRows| line == format!("## `[{}]`", table.name);
        due = tables.iter().find(heading).or(due);
        let is_row = line.starts_with('|');
        if is_row && let Some(table) = due.take() {
            filled.push_str(&markdown(&table.rows));
            is_replaced = true;
        }
        is_replaced &= is_row;
        if !is_replaced {
            filled.push_str(line);
            filled.push('\n');
        }
    }
    filled
}

/// Formats `rows` as a Markdown table. Adjacent matrix keys that only vary keys of the same other
/// table share a line.
fn markdown(rows: &[Row]) -> String {
    let line = |rows: &[Row]| {
        let names = rows.iter().map(|row| row.name).collect::<Vec<_>>().join("`, `");
        let Row { default_shown, allowed, meaning, .. } = &rows[0];
        match varied_table(&rows[0]) {
            Some(table) => {
                format!("| `{names}` | from `[{table}]` | as there | Values to compare. |\n")
            }
            None => format!("| `{names}` | {default_shown} | {allowed} | {meaning} |\n"),
        }
    };
    let lines =
        rows.chunk_by(|a, b| varied_table(a).is_some() && varied_table(a) == varied_table(b));
    let head = "| key | default | allowed | meaning |\n|---|---|---|---|\n";
    [head.to_owned()].into_iter().chain(lines.map(line)).collect()
}

/// Returns the name of `TABLE` if the description of the matrix key in `row` is only "Values of
/// TABLE.KEY to compare.", with `KEY` as the row's own name.
fn varied_table(row: &Row) -> Option<&'static str> {
    let key = row.meaning.trim().strip_prefix("Values of ")?.strip_suffix(" to compare.")?;
    key.strip_suffix(row.name)?.strip_suffix('.')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::keys::replication::load::FlushTable;

    use crate::config::keys::table::Table;

    #[test]
    fn a_table_is_made_below_its_heading_and_nothing_else_is_touched() {
        let page = "# Keys\n\n| a |\n\n## `[flush]`\n\nwords\n\n| old |\n| row |\n\n| other |\n";
        let rows = FlushTable::rows();
        let tables = [TableRows { name: FlushTable::NAME, about: "", rows }];
        let made = "| key | default | allowed | meaning |\n|---|---|---|---|\n\
                    | `messages` | 100 | 1 at least | The number of unsynced records at which a partition is \
                    synced (flush.messages). |\n\
                    | `interval` | `1s` | longer than 0 | The longest time that a record stays \
                    unsynced before a sync starts (flush.ms). |\n";
        let expected = page.replace("| old |\n| row |\n", made);
        assert_eq!(filled(page, &tables), expected);
        assert_eq!(filled(&expected, &tables), expected);
    }
}
