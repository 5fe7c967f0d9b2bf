//! Formats the admin commands' tables and the lists in their cells.

use crate::analysis::report::table::laid_out;

/// The placeholder for an empty value.
pub(super) const NONE: &str = "-";

/// Formats `rows` as a table below `header`. Every line ends with a newline.
pub(super) fn render(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    laid_out(header, rows, |_| false)
}

/// Formats `ids` as `1,2,3`, or as `-` if there are none.
pub(super) fn ids(ids: &[i32]) -> String {
    if ids.is_empty() {
        return NONE.to_owned();
    }
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
