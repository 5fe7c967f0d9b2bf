//! Exports a result's latency distributions as `.hgrm` files, HdrHistogram's percentile format. The
//! files are derived from the histograms in the result, so packing a folder removes them.

use std::fs;
use std::io;
use std::path::Path;

use crate::runtime::measure::histogram::LatencyHistogram;

use super::folder::{WriteError, create, failed};
use super::schema::{Cell, RunResult};

/// Writes `cell-<index>-<kind>.hgrm` for every distribution that has samples, and returns the
/// number of files. The folder is created if necessary, and files of the same names are replaced.
///
/// # Errors
/// [`WriteError`]
pub fn write(folder: &Path, result: &RunResult) -> Result<usize, WriteError> {
    create(folder).map_err(failed("create", folder))?;
    let files = files(result);
    for (name, distribution) in &files {
        let file = folder.join(name);
        let text = distribution.text().map_err(failed("serialise", &file))?;
        fs::write(&file, text).map_err(failed("write", &file))?;
    }
    Ok(files.len())
}

/// Returns the name of each `.hgrm` file of `result`, with the distribution that it holds.
pub(super) fn files(result: &RunResult) -> Vec<(String, Distribution<'_>)> {
    result.cells.iter().flat_map(of_cell).collect()
}

/// One distribution of one cell.
pub(super) struct Distribution<'a> {
    cell: &'a Cell,
    kind: &'static str,
    histogram: &'a str,
}

impl Distribution<'_> {
    fn text(&self) -> io::Result<Vec<u8>> {
        let histogram = LatencyHistogram::from_base64(self.histogram).map_err(io::Error::other)?;
        let title = format!("# {} {} latency in microseconds\n", self.cell.name, self.kind);
        let mut text = title.into_bytes();
        histogram.write_hgrm(&mut text)?;
        Ok(text)
    }
}

fn of_cell(cell: &Cell) -> impl Iterator<Item = (String, Distribution<'_>)> {
    let latencies = [
        ("acknowledged", &cell.latency.acknowledged),
        ("committed", &cell.latency.committed),
        ("consumed", &cell.latency.consumed),
    ];
    latencies.into_iter().filter_map(move |(kind, latency)| {
        let histogram = latency.histogram_v2_deflate_base64.as_deref()?;
        let name = format!("cell-{:03}-{kind}.hgrm", cell.index);
        Some((name, Distribution { cell, kind, histogram }))
    })
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use crate::analysis::results::folder;

    use super::*;

    #[test]
    fn every_distribution_with_samples_has_a_file() {
        let mut result =
            folder::load(Path::new("fixtures/results/v1/paced.json")).expect("a result");
        result.cells.truncate(2);
        result.cells[1].latency.consumed.histogram_v2_deflate_base64 = None;
        let out = tempfile::tempdir().expect("a temporary folder");
        let made = out.path().join("made");
        assert_eq!(write(&made, &result).expect("writable"), 5);
        let mut names: Vec<PathBuf> = fs::read_dir(&made)
            .expect("readable")
            .map(|entry| PathBuf::from(entry.expect("readable").file_name()))
            .collect();
        names.sort();
        let expected = [
            "cell-000-acknowledged.hgrm",
            "cell-000-committed.hgrm",
            "cell-000-consumed.hgrm",
            "cell-001-acknowledged.hgrm",
            "cell-001-committed.hgrm",
        ];
        assert_eq!(names, expected.map(PathBuf::from));
        let cell = &result.cells[1];
        let text = fs::read_to_string(made.join("cell-001-committed.hgrm")).expect("UTF-8");
        let title = format!("# {} committed latency in microseconds\n", cell.name);
        assert!(text.starts_with(&title), "{text}");
        let count = cell.latency.committed.count - cell.latency.committed.overflow_count;
        assert!(text.contains(&format!("Total count    = {count:12}]")), "{text}");
        assert_eq!(write(&made, &result).expect("files are replaced"), 5);
    }
}
