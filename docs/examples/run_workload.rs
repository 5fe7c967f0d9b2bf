//! Measures `acks=all` in the page cache and with fsync, prints the medians and stores the result.
//!
//! ```sh
//! cargo run --release --example run_workload -- EXECUTABLE DATA_DIR OUT_DIR
//! ```

use std::error::Error;
use std::io::Write;

use ackmark::Runner;

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [executable, data_dir, out_dir] = &arguments[..] else {
        return Err("usage: run_workload EXECUTABLE DATA_DIR OUT_DIR".into());
    };
    run(executable, data_dir, out_dir, &mut std::io::stdout())
}

pub(crate) fn run(
    executable: &str,
    data_dir: &str,
    out_dir: &str,
    out: &mut impl Write,
) -> Result<(), Box<dyn Error>> {
    // Load the built-in workload `default`, and reduce it to two cells of one second each.
    let overrides = ["acks=all", "durability=page-cache,fsync", "load.duration=1s", "repeats=1"];
    let workload = ackmark::load_workload("default", &overrides)?;

    let result = Runner::new(executable, data_dir).floors(false).run(&workload)?;
    let folder = ackmark::save_result(&result, out_dir)?;
    if !result.is_valid() || !result.violations().is_empty() {
        return Err(
            format!("the run is not valid; see `ackmark report {}`", folder.display()).into()
        );
    }

    for cell in &result.cells {
        // A percentile is absent if there are too few samples for it.
        match cell.latency.acknowledged.percentiles_ns.get("p50") {
            Some(p50_ns) => writeln!(out, "{}: p50 {} us", cell.name, p50_ns / 1_000)?,
            None => writeln!(out, "{}: too few samples", cell.name)?,
        }
    }
    for warning in &result.warnings {
        writeln!(out, "warning: {warning}")?;
    }
    writeln!(out, "stored in {}", folder.display())?;
    Ok(())
}
