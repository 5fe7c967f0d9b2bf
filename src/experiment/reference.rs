//! The reference page of a workload's keys: its tables of keys follow from the tables here, the
//! words around them are its own.

use super::TableRows;
use super::keys::Row;

/// `page` with the first table below the heading of each of `tables` made anew.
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

fn markdown(rows: &[Row]) -> String {
    let line = |row: &Row| {
        let Row { name, default_shown, allowed, meaning, .. } = row;
        format!("| `{name}` | {default_shown} | {allowed} | {meaning} |\n")
    };
    let head = "| key | default | allowed | meaning |\n|---|---|---|---|\n";
    [head.to_owned()].into_iter().chain(rows.iter().map(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::experiment::replication::load::FlushTable;

    use crate::experiment::keys::Table;

    #[test]
    fn a_table_is_made_below_its_heading_and_nothing_else_is_touched() {
        let page = "# Keys\n\n| a |\n\n## `[flush]`\n\nwords\n\n| old |\n| row |\n\n| other |\n";
        let rows = FlushTable::rows();
        let tables = [TableRows { name: FlushTable::NAME, about: "", rows }];
        let made = "| key | default | allowed | meaning |\n|---|---|---|---|\n\
                    | `messages` | 100 | 1 at least | Sync after this many messages. |\n\
                    | `interval` | `1s` | longer than 0 | Sync after this interval. |\n";
        let expected = page.replace("| old |\n| row |\n", made);
        assert_eq!(filled(page, &tables), expected);
        assert_eq!(filled(&expected, &tables), expected);
    }
}
