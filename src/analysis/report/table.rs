//! Plain-text tables, with two spaces between columns and no borders.

use comfy_table::{CellAlignment, ContentArrangement, Row, Table};

/// Lays out `rows` below `header`, and ends each line with `\n`. The columns whose index satisfies
/// `is_number` are right-aligned.
pub fn laid_out<R: Into<Row>>(
    header: impl Into<Row>,
    rows: impl IntoIterator<Item = R>,
    is_number: impl Fn(usize) -> bool,
) -> String {
    let mut table = Table::new();
    table.load_style(comfy_table::presets::NOTHING);
    table.set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(header);
    table.add_rows(rows);
    for (index, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, 2));
        if is_number(index) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    table.lines().map(|line| format!("{}\n", line.trim_end())).collect()
}
